import{preferRedundancy as p}from"./palaver-audio.js";import{Call as g,assignTrack as m,P2P as n,retryMs as w,Transport as v}from"./palaver-call.js";
import{RequestRefused as y}from"./palaver-errors.js";import{bySource as d,isLabelled as S,isOfScreen as k,kindOf as M,labelled as b,
SCREEN_AUDIO as R}from"./palaver-sections.js";const l=new WeakMap,T=6e4,A=5e3,u=c=>/^a=fingerprint:.*/m.exec(c)?.[0]??"";
class E extends v{offerer;failures=0;tracks=new Map;emitted=new Set;supportsScreens=!1;deliveredGeneration=0;#t="";constructor(t,e,s){
super(t,n,e,i=>i===R),this.offerer=s}get sdp(){return b(super.sdp)}accept(t){return this.supportsScreens=S(t.sdp??""),this.#t=
u(t.sdp??""),super.accept(t)}answer(){return this.whileOpen(this.pc.createAnswer().then(t=>this.describe(t)))}isReplacedBy(t){
return this.#t!==""&&this.#t!==u(t)}}export class PeerToPeerCall extends g{kind=n;#t=new Map;#s=new Map;#n=new Map;#u;#o=new Map;get connections(){
return[...this.#t.values()].map(({pc:t})=>t)}start(){this.watchMedia(),this.listen({snapshot:({fresh:t})=>this.#d(t),peerLeft:({
peer:t})=>{this.#a(t);for(const e of[this.#s,this.#n,this.#o])e.delete(t)},changed:()=>[...this.#t.keys()].forEach(t=>this.#f(
t)),producerClosed:({id:t})=>this.closedByOther(t),transportOffer:t=>{t.transport===n&&this.#s.set(t.from,t),this.#e(t.from,
t.transport,e=>this.#w(t.from,e))},transportAnswer:t=>this.#e(t.from,t.transport,async e=>{t.generation!==e.generation||
e.pc.signalingState!=="have-local-offer"||(await e.accept({type:"answer",sdp:t.sdp}),await this.#h(t.from,e))}),transportIce:t=>this.#e(
t.from,t.transport,async e=>{t.generation>=e.generation&&await e.addCandidates(t.candidates??[])}),transportRestart:({from:t,
transport:e})=>this.#e(t,e,async s=>{s.pc.signalingState==="have-local-offer"&&await this.#i(t,this.#l(t,!0))})}),this.client.
state==="joined"&&this.#d(!0)}async publish(t){this.take(t);for(const e of[...this.local.values()])if(!e.producer)try{await this.
produce(e,{transport:n,label:n})}catch(s){this.problem(s)}for(const[e,s]of this.#t)this.#r(s),this.#e(e,n,()=>this.#h(e,
s))}close(){super.close();for(const t of[...this.#t.keys()])this.#a(t)}async restoreMedia(){await Promise.all([...this.#t].
map(async([t,e])=>{const{generation:s}=e;await e.isCut(this.isSilent)&&await this.#e(t,n,async()=>{e.generation===s&&(e.
needsRestart=!0,await this.#i(t,e))})}))}#d(t){if(t){for(const e of[...this.#t.keys()])this.#a(e);for(const e of this.local.
values())e.producer=""}for(const e of this.client.peers.keys()){const s=this.#t.get(e)??this.#c(e,!0);s.pc.connectionState!==
"connected"&&this.#e(e,n,()=>this.#i(e,s))}t&&this.publish({})}async#e(t,e,s){if(e!==n)return;const i=(this.#n.get(t)??Promise.
resolve()).then(async()=>{if(this.closed||!this.client.peers.has(t))return;const r=this.#t.get(t)??this.#c(t,!1);await s(
r).catch(a=>{a.reason!=="closed"&&this.problem(a)})});this.#n.set(t,i),await i}#c(t,e){const s=new E(this.client,t,e);if(s.
generation=l.get(this.client)?.get(t)??0,this.#t.set(t,s),e){for(const i of["audio","video"])s.pc.addTransceiver(i,{direction:"\
sendrecv"});this.#r(s)}return s.pc.ontrack=({track:i,transceiver:r})=>{const o=[...d(s.pc.getTransceivers().filter(({mid:h})=>h!==
null))].find(([,h])=>h===r)?.[0],f=s.supportsScreens&&o?o:i.kind==="audio"?"microphone":"camera";s.tracks.set(f,i),s.emitted.
delete(f),this.#f(t)},s.pc.onconnectionstatechange=()=>{const i=s.pc.connectionState;if(this.emit("connection",{peer:t,state:i}),
i==="connected"&&(s.failures=0),i==="disconnected"&&s.offerer&&this.client.state==="joined"&&this.restoreMedia(),i!=="fa\
iled")return;const r=()=>s.offerer||s.pc.connectionState==="failed",a=w(s.failures++)+(s.offerer?0:A);setTimeout(()=>this.#e(
t,n,async()=>r()?this.#i(t,s):void 0),a)},s}#a(t){const e=this.#t.get(t);if(e){this.#t.delete(t),e.close(),this.#p(t,e.generation);
for(const s of e.emitted)this.emit("trackEnded",{peer:t,source:s,producer:null})}}#p(t,e){const s=l.get(this.client)??new Map;
l.set(this.client,s),this.client.peers.has(t)?s.set(t,e):s.delete(t)}#l(t,e){return this.#a(t),this.#c(t,e)}#g(t,e){const s=this.
client.peers.get(t);if(!s||s.role==="observer")return!1;const i=[...this.client.producers.values()].filter(a=>a.peer===t&&
a.source===e),r=this.#o.get(t)??new Set;return i.length>0&&this.#o.set(t,r.add(e)),r.has(e)?i.some(({paused:a})=>!a):!s.
muted.includes(e)}#f(t){const e=this.#t.get(t),s=[...this.client.producers.values()].filter(i=>i.peer===t);for(const[i,r]of e?.
tracks??[]){r.enabled=this.#g(t,i);const a=i==="microphone"||i==="camera"||s.some(o=>o.source===i);a!==e?.emitted.has(i)&&
(a?(e?.emitted.add(i),this.emit("track",{peer:t,source:i,kind:r.kind,producer:null,track:r})):(e?.emitted.delete(i),this.
emit("trackEnded",{peer:t,source:i,producer:null})))}}#r(t){const e=i=>{const r=this.local.get(i);return r?.producer&&!r.
muted&&!r.held?r.track:null},s=this.#u??={person:new MediaStream,screen:new MediaStream};for(const[i,r]of d(t.pc.getTransceivers())){
r.direction="sendrecv",r.sender.setStreams?.(s[k(i)?"screen":"person"]);const a=i==="camera"&&!t.supportsScreens&&e("scr\
een")||e(i);m(r.sender,a).catch(()=>{})}}mutedChanged(){for(const t of this.#t.values())this.#r(t)}async#h(t,e){if(!e.supportsScreens||
e.pc.signalingState!=="stable")return;const s=d(e.pc.getTransceivers()),i=[...this.local.keys()].filter(r=>!s.has(r));if(i.
length!==0){for(const r of i)e.pc.addTransceiver(M(r),{direction:"sendrecv"});this.#r(e),await this.#i(t,e)}}async#i(t,e){
if(!(this.#t.get(t)!==e||e.pc.signalingState!=="stable")){e.offerer=!0;try{await e.offer({direction:n},{iceRestart:e.isAnswered&&
e.pc.connectionState!=="connected"}),e.deliveredGeneration=e.generation}catch(s){if(!(s instanceof y))throw s;e.offerer=
!1,await this.#m(t,e,s)}}}async#m(t,e,s){if(s.reason!=="not_found"){if(!["conflict","stale_generation"].includes(s.reason))
throw s;this.#s.has(t)||(s.reason==="stale_generation"?(e.generation=Number(s.data.generation),await this.#i(t,e)):this.
client.call("iceRestart",e.address,{timeoutMs:T}).catch(i=>this.problem(i)))}}async#w(t,e){const s=this.#s.get(t);if(this.#s.
delete(t),!s)return;const{sdp:i,generation:r}=s;if(r<=e.deliveredGeneration&&(this.client.you?.peer??"")>t)return;e.isReplacedBy(
i)&&(e=this.#l(t,!1)),e.hold(),e.refresh(),await e.accept({type:"offer",sdp:i});for(const o of e.pc.getTransceivers())o.
mid===null&&o.stop();e.generation=r,e.offerer=!1,this.#r(e),p(e.pc),await e.answer();const a=this.client.call("sdpAnswer",
{...e.address,sdp:e.sdp,generation:r});e.release(),await a.catch(o=>{if(!this.#s.has(t))throw o}),await this.#h(t,e)}}
