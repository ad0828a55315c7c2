<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the libraries of Session.java, which Maven copies into build/xchange; see tests/support/java_libraries.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>matchengine</groupId>
  <artifactId>xchange-client</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.knowm.xchange</groupId>
      <artifactId>xchange-stream-binance</artifactId>
      <version>5.2.4</version>
    </dependency>
  </dependencies>
</project>
