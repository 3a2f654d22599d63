<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Shoal node</short>
  <description>The APIs, gossip, Raft and the tunnels of private networks</description>
  <port protocol="tcp" port="5050-5051"/>
  <port protocol="tcp" port="7946-7947"/>
  <port protocol="udp" port="7946"/>
  <port protocol="udp" port="7948"/>
</service>
