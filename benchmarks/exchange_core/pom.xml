<?xml version="1.0" encoding="UTF-8"?>
<!-- Names the libraries of Driver.java, which tests/install.sh copies into build/exchange-core. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>matchengine</groupId>
  <artifactId>exchange-core-driver</artifactId>
  <version>1</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
  </properties>
  <dependencies>
    <!-- Version 0.6.0 needs collections-affinity 0.7.0, revelator 0.6.1 and chronicle-wire 2026.11, which Maven does not find. -->
    <dependency>
      <groupId>exchange.core2</groupId>
      <artifactId>exchange-core</artifactId>
      <version>0.5.3</version>
    </dependency>
    <!-- The version that exchange-core names does not start on Java 25. -->
    <dependency>
      <groupId>net.openhft</groupId>
      <artifactId>chronicle-wire</artifactId>
      <version>2026.7</version>
      <exclusions>
        <!-- It would report each use over the network. -->
        <exclusion>
          <groupId>net.openhft</groupId>
          <artifactId>chronicle-analytics</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <!-- Without a logger, exchange-core prints a warning. -->
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>2.0.20</version>
    </dependency>
    <!-- The logger needs this version of the interface, and exchange-core would bring an older one. -->
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-api</artifactId>
      <version>2.0.20</version>
    </dependency>
  </dependencies>
</project>
