<cib epoch="7" num_updates="0" admin_epoch="0" validate-with="pacemaker-3.9" have-quorum="1">
<configuration>
<crm_config>
 <cluster_property_set id="late" score="5"><nvpair id="p0" name="stonith-action" value="reboot"/></cluster_property_set>
 <cluster_property_set id="cib-bootstrap-options">
  <nvpair id="p1" name="stonith-action" value="off"/><nvpair id="p2" name="stonith-timeout" value="90s"/>
 </cluster_property_set>
</crm_config>
<nodes>
 <node id="1" uname="ash">
  <instance_attributes id="n1"><nvpair id="n11" name="kernel" value="6.10"/></instance_attributes>
  <utilization id="n2"><nvpair id="n21" name="cpu" value="8"/></utilization>
 </node>
 <node id="2" uname="oak" type="member"/>
</nodes>
<resources>
 <template id="service" class="ocf" provider="site" type="worker">
  <instance_attributes id="shared"><nvpair id="user" name="user" value="www"/></instance_attributes>
  <operations id="checks"><op id="o1" name="monitor" interval="30s" timeout="40s"/></operations>
 </template>
 <template id="strip" class="stonith" type="fence_apc">
  <instance_attributes id="s1"><nvpair id="s11" name="pcmk_host_map" value="ash:1;oak:2"/></instance_attributes>
 </template>
 <clone id="stores">
  <meta_attributes id="m1"><nvpair id="m11" name="promotable" value="true"/></meta_attributes>
  <primitive id="store" class="ocf" provider="site" type="store">
   <instance_attributes id-ref="shared"/>
   <operations>
    <op id="o2" name="monitor" interval="9s" role="Promoted" on-fail="demote">
     <instance_attributes id="o21"><nvpair id="o22" name="OCF_CHECK_LEVEL" value="10"/></instance_attributes>
     <meta_attributes id="o23"><nvpair id="o24" name="timeout" value="1min"/></meta_attributes>
    </op>
   </operations>
  </primitive>
 </clone>
 <!-- Serves the shop. -->
 <primitive id="front" template="service" description="Ask the web team">
  <utilization id="u1"><nvpair id="u11" name="cpu" value="2"/></utilization>
 </primitive>
 <group id="batch">
  <instance_attributes id="g1"><nvpair id="g11" name="queue" value="night"/></instance_attributes>
  <meta_attributes id="g2"><nvpair id="g21" name="priority" value="3"/></meta_attributes>
  <primitive id="feed" class="ocf" provider="site" type="feed">
   <instance_attributes id="f1" score="1"><nvpair id="f11" name="queue" value="day"/></instance_attributes>
   <instance_attributes id="f2" score="2"><nvpair id-ref="user" name="queue"/></instance_attributes>
   <operations id-ref="checks"/>
  </primitive>
  <primitive id="sort" class="ocf" provider="site" type="sort"/>
 </group>
 <primitive id="mail" class="systemd" type="postfix"/>
 <primitive id="north" template="strip"/>
 <primitive id="south" template="strip"/>
</resources>
<constraints>
 <rsc_location id="home" rsc="stores" role="Promoted" score="50" node="oak"/>
 <rsc_location id="recent" rsc-pattern="^(front|mail)$" resource-discovery="exclusive">
  <rule id="r1" score="20" boolean-op="and">
   <expression id="r11" attribute="kernel" operation="gte" value="6.9" type="version"/>
   <rule id="r2" boolean-op="or">
    <expression id="r21" attribute="#id" operation="eq" value="1"/>
    <expression id="r22" attribute="spare" operation="defined"/>
   </rule>
  </rule>
 </rsc_location>
 <rsc_location id="both" score="-5" node="ash">
  <resource_set id="l1"><resource_ref id="batch"/><resource_ref id="public"/></resource_set>
 </rsc_location>
 <rsc_colocation id="near" score="INFINITY" rsc="batch" with-rsc="stores" with-rsc-role="Promoted"/>
 <rsc_colocation id="two" score="100">
  <resource_set id="c1"><resource_ref id="front"/><resource_ref id="mail"/></resource_set>
 </rsc_colocation>
 <rsc_order id="after" first="stores" first-action="promote" then="batch" then-action="start" symmetrical="false"/>
 <rsc_order id="chain" kind="Optional">
  <resource_set id="c2" sequential="false" require-all="false"><resource_ref id="feed"/><resource_ref id="sort"/></resource_set>
  <resource_set id="c3" action="start"><resource_ref id="front"/></resource_set>
  <resource_set id="c4"><resource_ref id="mail"/></resource_set>
 </rsc_order>
</constraints>
<fencing-topology>
 <fencing-level id="t1" target="ash" index="10" devices="south"/>
 <fencing-level id="t2" target="oak" index="1" devices="north"/>
 <fencing-level id="t3" target="ash" index="2" devices="north,south"/>
</fencing-topology>
<rsc_defaults><meta_attributes id="d1"><nvpair id="d11" name="resource-stickiness" value="7"/></meta_attributes></rsc_defaults>
<op_defaults><meta_attributes id="d2"><nvpair id="d21" name="timeout" value="45s"/></meta_attributes></op_defaults>
<tags><tag id="public"><obj_ref id="front"/><obj_ref id="mail"/></tag></tags>
<alerts><alert id="pager" path="/usr/local/bin/page"><recipient id="a1" value="night shift"/></alert></alerts>
<acls/>
</configuration>
</cib>
