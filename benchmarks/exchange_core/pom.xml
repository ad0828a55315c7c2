<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the libraries of Driver.java, which tests/install.sh copies into build/exchange-core. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>matchengine</groupId>
  <artifactId>exchange-core-driver</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>exchange.core2</groupId>
      <artifactId>exchange-core</artifactId>
      <version>0.5.3</version>
    </dependency>
    <!-- Without a logger, exchange-core prints a warning. -->
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>1.7.30</version>
    </dependency>
  </dependencies>
</project>
