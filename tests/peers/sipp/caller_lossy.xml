<?xml version="1.0" encoding="UTF-8"?>
<!-- For networks that lose: as caller.xml, but each answer has to belong to its request. Without transactions SIPp takes
     any 200, and so a repeated one to the INVITE for the one to a BYE that never got through. -->
<scenario name="caller_lossy">
  <send retrans="500" start_txn="invite">
    <![CDATA[
      @invite@
      CSeq: 1 INVITE
      @sdp@
    ]]>
  </send>
  <recv response="100" optional="true" response_txn="invite"/>
  <recv response="180" optional="true" response_txn="invite"/>
  <recv response="183" optional="true" response_txn="invite"/>
  <recv response="200" rrs="true" rtd="true" response_txn="invite"/>
  <send ack_txn="invite">
    <![CDATA[
      ACK @again@
      CSeq: 1 ACK
      @empty@

    ]]>
    <action>
      <log message="ANSWERED [call_id]"/>
    </action>
  </send>
  <pause/>
  <!-- Only its responses get lost: a node that sees no retransmission for 9 s forgets the ended call. -->
  <send retrans="500" start_txn="bye" lost="0">
    <![CDATA[
      BYE @again@
      CSeq: 2 BYE
      @empty@

    ]]>
    <action>
      <log message="BYE [call_id]"/>
    </action>
  </send>
  <recv response="200" response_txn="bye"/>
</scenario>
