<?xml version="1.0" encoding="UTF-8"?>
<config xmlns="http://www.linphone.org/xsds/lpconfig.xsd">
  <section name="sip">
    <entry name="default_proxy" overwrite="true">0</entry>
    <entry name="keepalive_period" overwrite="true">10000</entry>
    <entry name="tcp_tls_keepalive" overwrite="true">1</entry>
    <entry name="refresher_retry_after" overwrite="true">2000</entry>
    <entry name="transport_timeout" overwrite="true">4000</entry>
    <entry name="media_encryption" overwrite="true">{{srtp off=none optional=srtp required=srtp}}</entry>
  </section>
  <section name="rtp">
    <entry name="nortp_timeout" overwrite="true">90</entry>
  </section>
  <section name="proxy_0">
    <entry name="reg_identity" overwrite="true">sip:{{user}}@{{domain}}</entry>
    <entry name="reg_proxy" overwrite="true">&lt;sip:{{server}};transport={{transport}}&gt;</entry>
    <entry name="reg_route" overwrite="true">&lt;sip:{{server}};transport={{transport}};lr&gt;</entry>
    <entry name="reg_expires" overwrite="true">60</entry>
    <entry name="reg_sendregister" overwrite="true">1</entry>
  </section>
  <section name="auth_info_0">
    <entry name="username" overwrite="true">{{user}}</entry>
    <entry name="passwd" overwrite="true">{{password}}</entry>
    <entry name="ha1" overwrite="true"></entry>
    <entry name="domain" overwrite="true">{{domain}}</entry>
  </section>
</config>
