import{withStereo as O}from"./palaver-audio.js";import{Call as x,assignTrack as S,newId as L,P2P as P,retryMs as R,assignedTrack as f,
Transport as A}from"./palaver-call.js";import{PalaverError as $,RequestRefused as b}from"./palaver-errors.js";import{setEncodings as B,
encodingsOf as D,sendUpTo as I,SentLayers as _,canReuse as j}from"./palaver-layers.js";import{LayerRequester as z}from"./palaver-preference.js";
import{unwatchSize as W,watchSize as q}from"./palaver-viewing.js";const C=new WeakMap,E=32,N=12e3,U={screen:1.5},w=({peer:u,
source:e,kind:t,id:s})=>({peer:u,source:e,kind:t,producer:s});function*F(u,e){const t=u.getTransceivers(),s=t.filter(({sender:i})=>!f(
i));for(const i of e){const n=D(i.source,i.track);let o=t.find(({sender:a})=>f(a)===i.track);o||(o=s.find(({receiver:a,sender:d})=>a.
track.kind===i.kind&&j(d,n)),o&&(s.splice(s.indexOf(o),1),S(o.sender,i.track),B(o.sender,n))),yield{local:i,transceiver:o??
u.addTransceiver(i.track,{direction:"sendonly",sendEncodings:n})}}}export class MediaNodeCall extends x{#g="";#e=0;#r=0;#a=!1;#h=!1;#t=null;#i=[];#s=new Map;#c=!1;#k=Promise.
resolve();#d=new _(this.client);#l;constructor(e){super(e);const t=C.get(e)??0;C.set(e,t+1),t&&(this.#g=`-${t}`)}get connections(){
return this.#n.map(({pc:e})=>e)}get#n(){return[...this.#t?[this.#t]:[],...this.#i]}start(){this.watchMedia(),this.listen(
{snapshot:({fresh:e})=>e&&this.#p(!0),producerAdded:()=>this.#o(),producerClosed:({id:e})=>(this.#v(e),this.closedByOther(
e)),consumerClosed:({producer:e})=>this.#v(e),producerWanted:({id:e,layers:t})=>this.#R(e,t),producerLayers:({id:e})=>this.#s.
get(e)?.video?.preference.repeat(),consumerLayers:({id:e,spatial:t,reason:s})=>{const i=[...this.#s.values()].find(n=>n.
id===e);i&&this.emit("layers",{...w(i.producer),spatial:t,reason:s??"asked"})},transportState:({transport:e,state:t})=>{
const s=this.#n.find(({name:i})=>i===e);t==="failed"&&s?.isAnswered&&this.#u(this.#r===0)}}),this.client.state==="joined"&&
this.#o()}publish(e){this.take(e);const t=this.#e;return this.#k=this.#k.then(()=>this.#L(t)).catch(s=>this.#M(s,t))}async replace(e,t){
await super.replace(e,t);const s=this.local.get(e);s&&await this.#w(s)}async#w(e){const t=this.#y(e.track);e.producer&&t&&
await this.#d.enlarge(e,t)}#y(e){return this.#t?.pc.getSenders().find(t=>f(t)===e)}mutedChanged(){const e=[...this.local.
values()].map(({track:t})=>t);for(const t of this.#t?.pc.getSenders()??[]){const s=f(t);s&&!e.includes(s)&&S(t,null).catch(
()=>{})}}close(){super.close(),clearTimeout(this.#l),this.#O(!1)}async restoreMedia(){if(this.connections.some(({connectionState:e})=>e===
"failed"))return this.#p(!1);await Promise.all(this.#n.map(async e=>{await e.isCut(this.isSilent)&&this.#T(e)}))}#T(e){e.
needsRestart=!0,e===this.#t?this.publish({}):this.#o()}async#L(e){const t=[...this.local.values()].filter(({producer:a})=>!a);
if(t.length===0&&(!this.#t||this.#t.isAnswered&&!this.#t.needsRestart)||e!==this.#e||this.closed)return;const i=this.#t??=
this.#f(this.#S("send")),n=[...F(i.pc,t)],{sdp:o}=await i.offer({direction:"send"});if(e===this.#e){await i.accept({type:"\
answer",sdp:this.#P(i,o)}),this.#b(),this.#d.readAnswer(o);for(const{local:a,transceiver:d}of n){if(e!==this.#e)return;if(this.
local.get(a.source)!==a)continue;const{sender:v,mid:l}=d;try{await this.produce(a,{transport:i.name,mid:l,encodings:this.#d.
describe(a,v)})}catch(h){if(!(h instanceof b&&h.retry==="never"))throw h;this.problem(h),this.mutedChanged()}}for(const a of this.
local.values())this.#w(a)}}#P({pc:e},t){const s=this.local.get("screenAudio")?.track,i=e.getTransceivers().find(({sender:n})=>s!==
void 0&&f(n)===s);return O(t,n=>n===i?.mid)}#R(e,t){const s=this.localOf(e),i=s&&this.#y(s.track);i&&I(i,Math.max(...t))}#S(e){
return`${e}${this.#g}${this.#e?`.${this.#e}`:""}`}#f(e){const t=new A(this.client,e,void 0,()=>e.startsWith("recv"));return this.#C(
t),t.pc.onconnectionstatechange=()=>{const s=this.connections.map(n=>n.connectionState),i=["failed","disconnected","new",
"connecting","connected"].find(n=>s.includes(n));i==="connected"&&this.#A(),this.#E(i),i==="failed"?this.#u():t.pc.connectionState===
"disconnected"&&this.client.state==="joined"&&this.#T(t)},t}#A(){[this.#r,this.#h,this.isBlocked]=[0,!0,!1],clearTimeout(
this.#l)}#b(){this.#l??=setTimeout(()=>{this.#h||this.closed||(this.isBlocked=!0,this.problem(new $("nothing gets throug\
h to the media node, over UDP or TCP: a firewall may be in the way","media_blocked")))},N)}#C(e){this.#a||this.client.carryLossy(
e.pc),this.#a=!0}#E(e){const t=e==="connected"||e==="failed";this.emit("connection",{peer:null,state:this.#h&&this.#r>0&&
!t?"disconnected":e})}#M(e,t){t===this.#e&&(this.problem(e),e.retry!=="never"&&this.#u())}#u(e=!1){const t=this.#e,s=R(this.#r++);
this.#E("connecting"),setTimeout(()=>t===this.#e&&this.#p(!1),e?0:s)}#p(e){if(this.closed||this.client.state==="closed")
return;if(e)for(const s of this.local.values())s.producer="";const t=this.#t&&this.#$(this.#t);this.#n.length>0&&this.#O(
e),this.#t=t,t&&this.#C(t),this.#o(),this.publish({})}#$(e){const t=this.#f(e.name);t.generation=e.generation;const s=e.
pc.getTransceivers().map(({sender:n,receiver:o})=>({track:f(n)??o.track.kind,sendEncodings:n.getParameters().encodings})),
i=[...e.sdp.matchAll(/^m=(\w+)/gm)].findIndex(([,n])=>n==="application");i>=0&&i<s.length&&s.splice(i,0,{track:"audio",sendEncodings:[]});
for(const{track:n,sendEncodings:o}of s)t.pc.addTransceiver(n,{direction:"sendonly",sendEncodings:o});return t}#O(e){this.#e++,
this.#c=!1;for(const[t,{id:s,recv:i}]of[...this.#s])this.#v(t),i&&!e&&this.client.call("closeConsumer",{id:s}).catch(()=>{});
for(const t of this.#n)t.close();[this.#t,this.#i,this.#a]=[null,[],!1]}async#o(){if(this.#c||this.closed)return;this.#c=
!0;const e=this.#e;try{for(;;){const t=this.#i.find(({needsRestart:i})=>i),s=this.#B();if(t)await this.#m(t,e);else if(s.
length>0)await this.#_(s,e);else break;if(e!==this.#e)return}}catch(t){this.#M(t,e)}e===this.#e&&(this.#c=!1)}#B(){return[
...this.client.producers.values()].filter(({id:e,kind:t,label:s})=>t!=="data"&&s!==P&&!this.#s.has(e))}#x(e){return[...this.#s.
values()].filter(t=>t.recv===e).length}#D({pc:e}){const t=[...this.#s.values()].flatMap(({recv:i,producer:n})=>i?.pc===e?
[n.kind]:[]);return e.getTransceivers().filter(({direction:i})=>i==="recvonly").map(({receiver:i})=>i.track.kind).filter(
i=>!t.includes(i)||!t.splice(t.indexOf(i),1))}#I(){const e=this.#i.find(s=>this.#x(s)<E);if(e)return e;const t=this.#f(this.#S(
this.#i.length?`recv+${this.#i.length}`:"recv"));return this.#i.push(t),t}async#_(e,t){const s=this.#I(),i=this.#D(s),n=e.
slice(0,E-this.#x(s)).map(c=>{const r={id:L(),producer:c,recv:s,live:!1};return this.#s.set(c.id,r),{id:r.id,producer:c.
id,transport:s.name}}),a=n.map(({producer:c})=>this.#s.get(c)?.producer.kind??"").filter(c=>!i.includes(c)||!i.splice(i.
indexOf(c),1));for(const c of a)s.pc.addTransceiver(c,{direction:"recvonly"});const[d,v]=await Promise.all([this.client.
call("createConsumer",{items:n}),a.length>0?this.#m(s,t):{}]);if(t!==this.#e)return;const l=new Map(Object.entries(v));let h=0;
const M="items"in d?d.items:[];for(const[c,r]of M.entries())r.error?this.#j(n[c]?.producer??"",r.error):r.mid!=null?l.set(
r.id,r.mid):l.has(r.id)||(s.pc.addTransceiver(r.kind,{direction:"recvonly"}),h++);if(h>0){const c=await this.#m(s,t);if(t!==
this.#e)return;for(const[r,k]of Object.entries(c))l.set(r,k)}const g=[];for(const{producer:c}of n){const r=this.#s.get(c),
k=r&&l.get(r.id),y=s.pc.getTransceivers().find(m=>m.mid!==null&&m.mid===k);if(!r||!y)continue;r.live=!0,g.push(r.id);const{
track:p}=y.receiver;if(this.emit("track",{...w(r.producer),track:p}),p.kind==="audio")continue;const T=new z(this.client,
r.id,U[r.producer.source]);r.video={preference:T,track:p},q(p,m=>T.setSize(m))}g.length>0&&await this.client.call("resum\
eConsumer",{ids:g})}async#m(e,t){const{sdp:s,consumers:i}=await e.offer({direction:"recv"});return t!==this.#e?{}:(await e.
accept({type:"answer",sdp:s}),this.#b(),i??{})}#j(e,t){const s=this.#s.get(e);s&&(s.recv=null),t.data?.reason!=="not_fou\
nd"&&this.problem(new b("createConsumer",t))}#v(e){const t=this.#s.get(e);this.#s.delete(e),t?.video&&(t.video.preference.
end(),W(t.video.track)),t?.live&&this.emit("trackEnded",w(t.producer))}}
