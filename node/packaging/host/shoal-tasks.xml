<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Shoal tasks</short>
  <description>The host ports of tasks, to which other agents forward requests</description>
  <port protocol="tcp" port="31000-32000"/>
  <port protocol="udp" port="31000-32000"/>
</service>
