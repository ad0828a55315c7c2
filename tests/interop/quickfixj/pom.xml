<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the libraries of Trader.java, which Maven copies into build/quickfixj; see tests/support/quickfixj.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>matchengine</groupId>
  <artifactId>quickfixj-client</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.quickfixj</groupId>
      <artifactId>quickfixj-core</artifactId>
      <version>3.0.2</version>
    </dependency>
    <dependency>
      <groupId>org.quickfixj</groupId>
      <artifactId>quickfixj-messages-all</artifactId>
      <version>3.0.2</version>
    </dependency>
  </dependencies>
</project>
