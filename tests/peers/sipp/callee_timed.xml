<?xml version="1.0" encoding="UTF-8"?>
<!-- Answers, and is hung up on. It fails if it gets a refresh. -->
<scenario name="callee_timed">
  <recv request="INVITE"/>
  <send>
    <![CDATA[
      SIP/2.0 180 Ringing
      @reply@
      @empty@

    ]]>
  </send>
  <send retrans="500">
    <![CDATA[
      SIP/2.0 200 OK
      @reply@
      @sdp@
    ]]>
  </send>
  <recv request="ACK"/>
  <recv request="BYE"/>
  <send>
    <![CDATA[
      SIP/2.0 200 OK
      @reply_again@
      @empty@

    ]]>
  </send>
  <pause milliseconds="200"/>
</scenario>
