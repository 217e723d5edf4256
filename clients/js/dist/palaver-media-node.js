import{withStereo as x}from"./palaver-audio.js";import{Call as M,assignTrack as b,newId as _,P2P as A,retryMs as q,assignedTrack as f,
Transport as D}from"./palaver-call.js";import{PalaverError as C,RequestRefused as E}from"./palaver-errors.js";import{setEncodings as I,
encodingsOf as $,sendUpTo as B,SimulcastState as N,canReuse as j}from"./palaver-simulcast.js";import{MAX_PER_KIND as H,nextBatch as W,
SubscriptionSelector as K}from"./palaver-subscriptions.js";import{unwatchSize as U,watchSize as F}from"./palaver-viewer.js";
const O=new WeakMap,X=12e3,Z={screen:1.5},G=200,J=2e3,L=64,y=({peer:h,source:e,kind:t,id:s})=>({peer:h,source:e,kind:t,producer:s}),
P=h=>h.map(({kind:e})=>e);function Q(h,e){const t=[...h];for(const s of e)t.includes(s)&&t.splice(t.indexOf(s),1);return t}
function*V(h,e){const t=h.getTransceivers(),s=t.filter(({sender:i})=>!f(i));for(const i of e){const n=$(i.source,i.track);
let o=t.find(({sender:c})=>f(c)===i.track);o||(o=s.find(({receiver:c,sender:l})=>c.track.kind===i.kind&&j(l,n)),o&&(s.splice(
s.indexOf(o),1),b(o.sender,i.track),I(o.sender,n))),yield{local:i,transceiver:o??h.addTransceiver(i.track,{direction:"se\
ndonly",sendEncodings:n})}}}export class MediaNodeCall extends M{#i="";#t=0;#c=0;#a=!1;#d=!1;#e=null;#n=[];#s=new Map;#l=new Set;#f=!1;#r=new K(
()=>this.#y());#T;#b=Promise.resolve();#m=new N(this.client);#p;constructor(e){super(e);const t=O.get(e)??0;O.set(e,t+1),
t&&(this.#i=`-${t}`)}get connections(){return this.#h.map(({pc:e})=>e)}get#h(){return[...this.#e?[this.#e]:[],...this.#n]}demandOf(e){
return this.#r.policy==="all"?void 0:this.#r.demandOf(e)}start({videos:e="all"}={}){this.#r.policy=e,this.state.changed(),
this.watchMedia(),this.listen({snapshot:({fresh:t})=>t&&this.#w(!0),producerAdded:()=>this.#o(),producerResumed:()=>this.#o(),
activeSpeakers:({peers:t})=>(this.#r.recordSpeakers(t),this.#o()),peerLeft:({peer:t})=>this.#r.forgetPeer(t),state:()=>this.#y(),
youSubscriptions:({subscribe:t=[],unsubscribe:s=[]})=>this.#H(t,s),producerClosed:({id:t})=>{this.#l.delete(t),this.#r.forgetProducer(
t),this.#u(t),this.closedByOther(t),this.#y()},consumerClosed:({producer:t})=>this.#u(t),producerWanted:({id:t,layers:s})=>this.#$(
t,s),producerLayers:({id:t})=>this.#s.get(t)?.video?.requester.repeat(),consumerLayers:({id:t,spatial:s,reason:i})=>{const n=[
...this.#s.values()].find(o=>o.id===t);n&&this.emit("layers",{...y(n.producer),spatial:s,reason:i??"asked"})},transportState:({
transport:t,state:s})=>{const i=this.#h.find(({name:n})=>n===t);s==="failed"&&i?.isAnswered&&this.#v(this.#c===0)}}),this.
client.state==="joined"&&this.#o()}publish(e){this.take(e);const t=this.#t;return this.#b=this.#b.then(()=>this.#D(t)).catch(
s=>this.#M(s,t))}async replace(e,t){await super.replace(e,t);const s=this.local.get(e);s&&await this.#C(s)}async#C(e){const t=this.#E(
e.track);e.producer&&t&&await this.#m.raiseResolution(e,t)}#E(e){return this.#e?.pc.getSenders().find(t=>f(t)===e)}mutedChanged(){
const e=[...this.local.values()].map(({track:t})=>t);for(const t of this.#e?.pc.getSenders()??[]){const s=f(t);s&&!e.includes(
s)&&b(t,null).catch(()=>{})}}close(){super.close(),clearTimeout(this.#p),this.#_(!1)}async restoreMedia(){if(this.connections.
some(({connectionState:e})=>e==="failed"))return this.#w(!1);await Promise.all(this.#h.map(async e=>{await e.isPathLost(
this.isSilent)&&this.#O(e)}))}#O(e){e.needsRestart=!0,e===this.#e?this.publish({}):this.#o()}async#D(e){const t=[...this.
local.values()].filter(({producer:c})=>!c);if(t.length===0&&(!this.#e||this.#e.isAnswered&&!this.#e.needsRestart)||e!==this.#t||
this.closed)return;const i=this.#e??=this.#g(this.#L("send")),n=[...V(i.pc,t)],{sdp:o}=await i.offer({direction:"send"});
if(e===this.#t){await i.accept({type:"answer",sdp:this.#I(i,o)}),this.#P(),this.#m.readAnswer(o);for(const{local:c,transceiver:l}of n){
if(e!==this.#t)return;if(this.local.get(c.source)!==c)continue;const{sender:u,mid:g}=l;try{await this.produce(c,{transport:i.
name,mid:g,encodings:this.#m.encodingsToAnnounce(c,u)})}catch(d){if(!(d instanceof E&&d.retry==="never"))throw d;this.problem(
d),this.mutedChanged()}}for(const c of this.local.values())this.#C(c)}}#I({pc:e},t){const s=this.local.get("screenAudio")?.
track,i=e.getTransceivers().find(({sender:n})=>s!==void 0&&f(n)===s);return x(t,n=>n===i?.mid)}#$(e,t){const s=this.localOf(
e),i=s&&this.#E(s.track);i&&B(i,Math.max(...t))}#L(e){return`${e}${this.#i}${this.#t?`.${this.#t}`:""}`}#g(e){const t=new D(
this.client,e,void 0,()=>e.startsWith("recv"));return this.#R(t),t.pc.onconnectionstatechange=()=>{const s=this.#h.filter(
n=>this.#n.indexOf(n)<1||!["new","connecting"].includes(n.pc.connectionState)).map(({pc:n})=>n.connectionState),i=["fail\
ed","disconnected","new","connecting","connected"].find(n=>s.includes(n));i==="connected"&&this.#B(),this.#x(i),i==="fai\
led"?this.#v():t.pc.connectionState==="disconnected"&&this.client.state==="joined"&&this.#O(t)},t}#B(){[this.#c,this.#d,
this.isBlocked]=[0,!0,!1],clearTimeout(this.#p)}#P(){this.#p??=setTimeout(()=>{this.#d||this.closed||(this.isBlocked=!0,
this.problem(new C("nothing gets through to the media node, over UDP or TCP: a firewall may be in the way","media_blocke\
d")))},X)}#R(e){this.#a||this.client.carryLossy(e.pc),this.#a=!0}#x(e){const t=e==="connected"||e==="failed";this.emit("\
connection",{peer:null,state:this.#d&&this.#c>0&&!t?"disconnected":e})}#M(e,t){t===this.#t&&(this.problem(e),e.retry!=="\
never"&&this.#v())}#v(e=!1){const t=this.#t,s=q(this.#c++);this.#x("connecting"),setTimeout(()=>t===this.#t&&this.#w(!1),
e?0:s)}#w(e){if(this.closed||this.client.state==="closed")return;if(e)for(const s of this.local.values())s.producer="";const t=this.#e&&
this.#N(this.#e);this.#h.length>0&&this.#_(e),this.#e=t,t&&this.#R(t),this.#o(),this.publish({})}#N(e){const t=this.#g(e.
name);t.generation=e.generation;const s=e.pc.getTransceivers().map(({sender:n,receiver:o})=>({track:f(n)??o.track.kind,sendEncodings:n.
getParameters().encodings})),i=[...e.sdp.matchAll(/^m=(\w+)/gm)].findIndex(([,n])=>n==="application");i>=0&&i<s.length&&
s.splice(i,0,{track:"audio",sendEncodings:[]});for(const{track:n,sendEncodings:o}of s)t.pc.addTransceiver(n,{direction:"\
sendonly",sendEncodings:o});return t}#_(e){this.#t++,this.#f=!1;for(const t of[...this.#s.keys()])e?this.#u(t):this.#S(t);
for(const t of this.#h)t.close();[this.#e,this.#n,this.#a]=[null,[],!1]}#y(){this.#T??=setTimeout(()=>{this.#T=void 0,this.
client.state==="joined"&&this.#o()})}async#o(){if(this.#f||this.closed)return;this.#f=!0;const e=this.#t;try{for(;;){const t=this.#n.
find(({needsRestart:i})=>i),s=this.#j();if(t)await this.#k(t,e);else if(s.length>0)await this.#W(s,e);else break;if(e!==
this.#t)return}}catch(t){this.#M(t,e)}e===this.#t&&(this.#f=!1)}get#A(){return[...this.client.producers.values()].filter(
({id:e,kind:t,label:s,encrypted:i})=>t!=="data"&&!i&&s!==A&&!this.#l.has(e))}#j(){const e=this.#r.isOverLimit,t=this.#r.
select(this.#A,this.#s),s=new Set(t.map(({id:i})=>i));for(const i of[...this.#s.keys()])s.has(i)||this.#S(i);return this.#r.
isOverLimit&&!e&&this.problem(new C(`only ${H} videos are received at once: show fewer`,"too_many_videos")),t.filter(({id:i})=>!this.#s.
has(i))}#H(e,t){for(const s of e)this.#l.delete(s);for(const s of t.filter(i=>this.client.producers.has(i)))this.#l.add(
s),this.#S(s);this.#o()}#q(e){return{producers:[...this.#s.values()].filter(t=>t.recv===e).map(({producer:t})=>t),sections:e.
pc.getTransceivers().map(({receiver:t})=>t.track)}}async#W(e,t){const{index:s,batch:i}=W(e,this.#n.map(a=>this.#q(a)),this.#A),
n=this.#n[s]??=this.#g(this.#L(s?`recv+${s}`:"recv")),o=this.#q(n),c=Q(P([...o.producers,...i]),P(o.sections)),l=i.map(a=>{
const r={id:_(),producer:a,recv:n,isEmitted:!1};return this.#s.set(a.id,r),{id:r.id,producer:a.id,transport:n.name}});for(const a of c)
n.pc.addTransceiver(a,{direction:"recvonly"});const[u,g]=await Promise.all([this.client.call("createConsumer",{items:l}),
c.length>0?this.#k(n,t):{}]);if(t!==this.#t)return;const d=new Map(Object.entries(g));let k=!1;const R="items"in u?u.items:
[];for(const[a,r]of R.entries())r.error?this.#K(l[a]?.producer??"",r.error):r.mid!=null?d.set(r.id,r.mid):d.has(r.id)||(n.
pc.addTransceiver(r.kind,{direction:"recvonly"}),k=!0);if(k){const a=await this.#k(n,t);if(t!==this.#t)return;for(const[
r,w]of Object.entries(a))d.set(r,w)}const v=[];for(const{producer:a}of l){const r=this.#s.get(a),w=r&&d.get(r.id),S=n.pc.
getTransceivers().find(p=>p.mid!==null&&p.mid===w);if(!r||!S)continue;r.isEmitted=!0,v.push(r.id);const{track:m}=S.receiver;
if(this.emit("track",{...y(r.producer),track:m}),m.kind==="audio")continue;const T=new LayerRequester(this.client,r.id,Z[r.
producer.source]);r.video={requester:T,track:m},F(m,p=>T.setSize(p))}v.length>0&&await this.client.call("resumeConsumer",
{ids:v})}async#k(e,t){const{sdp:s,consumers:i}=await e.offer({direction:"recv"});return t!==this.#t?{}:(await e.accept({
type:"answer",sdp:s}),this.#P(),i??{})}#K(e,t){const s=this.#s.get(e);s&&(s.recv=null),t.data?.reason!=="not_found"&&this.
problem(new E("createConsumer",t))}#S(e){const t=this.#s.get(e);this.#u(e),t?.recv&&this.client.call("closeConsumer",{id:t.
id}).catch(()=>{})}#u(e){const t=this.#s.get(e);this.#s.delete(e),t?.video&&(t.video.requester.end(),U(t.video.track)),t?.
isEmitted&&this.emit("trackEnded",y(t.producer))}}export class LayerRequester{client;id;sharpness;#i=null;#t=!1;#c=!1;#a;constructor(e,t,s=1){
this.client=e,this.id=t,this.sharpness=s}setSize(e){if(!e&&this.#c)return;this.#c=!e,clearTimeout(this.#a);const t=this.#i&&
!this.#t?G:0;this.#a=setTimeout(()=>this.#d(e),e?t:J)}repeat(){this.#i&&this.#e()}end(){clearTimeout(this.#a)}#d(e){if(e){
const[t=1,s=1]=[e.width,e.height].map(n=>L*Math.ceil(n*this.sharpness/L)),i=t!==this.#i?.width||s!==this.#i.height;this.#i=
{width:t,height:s},i&&this.#e()}this.#t!==!e&&(this.#t=!e,this.#n(e?"resumeConsumer":"pauseConsumer",{}))}#e(){this.#n("\
preferredLayers",{...this.#i})}#n(e,t){this.client.call(e,{id:this.id,...t}).catch(()=>{})}}
