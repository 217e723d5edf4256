import{preferRedundancy as g}from"./palaver-audio.js";import{Call as m,assignTrack as w,P2P as o,retryMs as v,Transport as y}from"./palaver-call.js";
import{RequestRefused as S}from"./palaver-errors.js";const h=new WeakMap,k=6e4,M=5e3,u=a=>/^a=fingerprint:.*/m.exec(a)?.[0]??
"",p={audio:["microphone","screenAudio"],video:["camera","screen"]},T=["main","slides"],O=1,b=a=>p.audio?.includes(a)?"a\
udio":"video",R=a=>a==="screen"||a==="screenAudio";function l(a){const t=new Map;for(const e of a){if(e.direction==="sto\
pped")continue;const s=p[e.receiver.track.kind]?.find(i=>!t.has(i));s&&t.set(s,e)}return t}function A(a){const t={};return a.
replace(/^m=(\w+) .*\r?\n(?:[ic]=.*\r?\n)*/gm,(e,s)=>{const i=T[t[s]=(t[s]??-1)+1];return i?`${e}a=content:${i}\r
`:e})}class E extends y{isOfferer;failures=0;tracks=new Map;emitted=new Set;supportsScreens=!1;deliveredGeneration=0;#t="";constructor(t,e,s){
super(t,o,e,i=>i===O),this.isOfferer=s}get sdp(){return A(super.sdp)}accept(t){return this.supportsScreens=/^a=content:main/m.
test(t.sdp??""),this.#t=u(t.sdp??""),super.accept(t)}answer(){return this.whileOpen(this.pc.createAnswer().then(t=>this.
setLocalDescription(t)))}isReplacedBy(t){return this.#t!==""&&this.#t!==u(t)}}export class PeerToPeerCall extends m{kind=o;#t=new Map;#s=new Map;#a=new Map;#u;#o=new Map;get connections(){
return[...this.#t.values()].map(({pc:t})=>t)}start(){this.watchMedia(),this.listen({snapshot:({fresh:t})=>this.#h(t),peerLeft:({
peer:t})=>{this.#n(t);for(const e of[this.#s,this.#a,this.#o])e.delete(t)},changed:()=>[...this.#t.keys()].forEach(t=>this.#f(
t)),producerClosed:({id:t})=>this.closedByOther(t),transportOffer:t=>{t.transport===o&&this.#s.set(t.from,t),this.#e(t.from,
t.transport,e=>this.#w(t.from,e))},transportAnswer:t=>this.#e(t.from,t.transport,async e=>{t.generation!==e.generation||
e.pc.signalingState!=="have-local-offer"||(await e.accept({type:"answer",sdp:t.sdp}),await this.#d(t.from,e))}),transportIce:t=>this.#e(
t.from,t.transport,async e=>{t.generation>=e.generation&&await e.addCandidates(t.candidates??[])}),transportRestart:({from:t,
transport:e})=>this.#e(t,e,async s=>{s.pc.signalingState==="have-local-offer"&&await this.#i(t,this.#l(t,!0))})}),this.client.
state==="joined"&&this.#h(!0)}async publish(t){this.take(t);for(const e of[...this.local.values()])if(!e.producer)try{await this.
produce(e,{transport:o,label:o})}catch(s){this.problem(s)}for(const[e,s]of this.#t)this.#r(s),this.#e(e,o,()=>this.#d(e,
s))}close(){super.close();for(const t of[...this.#t.keys()])this.#n(t)}async restoreMedia(){await Promise.all([...this.#t].
map(async([t,e])=>{const{generation:s}=e;await e.isPathLost(this.isSilent)&&await this.#e(t,o,async()=>{e.generation===s&&
(e.needsRestart=!0,await this.#i(t,e))})}))}#h(t){if(t){for(const e of[...this.#t.keys()])this.#n(e);for(const e of this.
local.values())e.producer=""}for(const e of this.client.peers.keys()){const s=this.#t.get(e)??this.#c(e,!0);s.pc.connectionState!==
"connected"&&this.#e(e,o,()=>this.#i(e,s))}t&&this.publish({})}async#e(t,e,s){if(e!==o)return;const i=(this.#a.get(t)??Promise.
resolve()).then(async()=>{if(this.closed||!this.client.peers.has(t))return;const r=this.#t.get(t)??this.#c(t,!1);await s(
r).catch(n=>{n.reason!=="closed"&&this.problem(n)})});this.#a.set(t,i),await i}#c(t,e){const s=new E(this.client,t,e);if(s.
generation=h.get(this.client)?.get(t)??0,this.#t.set(t,s),e){for(const i of["audio","video"])s.pc.addTransceiver(i,{direction:"\
sendrecv"});this.#r(s)}return s.pc.ontrack=({track:i,transceiver:r})=>{const c=[...l(s.pc.getTransceivers().filter(({mid:d})=>d!==
null))].find(([,d])=>d===r)?.[0],f=s.supportsScreens&&c?c:i.kind==="audio"?"microphone":"camera";s.tracks.set(f,i),s.emitted.
delete(f),this.#f(t)},s.pc.onconnectionstatechange=()=>{const i=s.pc.connectionState;if(this.emit("connection",{peer:t,state:i}),
i==="connected"&&(s.failures=0),i==="disconnected"&&s.isOfferer&&this.client.state==="joined"&&this.restoreMedia(),i!=="\
failed")return;const r=()=>s.isOfferer||s.pc.connectionState==="failed",n=v(s.failures++)+(s.isOfferer?0:M);setTimeout(()=>this.#e(
t,o,async()=>r()?this.#i(t,s):void 0),n)},s}#n(t){const e=this.#t.get(t);if(e){this.#t.delete(t),e.close(),this.#p(t,e.generation);
for(const s of e.emitted)this.emit("trackEnded",{peer:t,source:s,producer:null})}}#p(t,e){const s=h.get(this.client)??new Map;
h.set(this.client,s),this.client.peers.has(t)?s.set(t,e):s.delete(t)}#l(t,e){return this.#n(t),this.#c(t,e)}#g(t,e){const s=this.
client.peers.get(t);if(!s||s.role==="observer")return!1;const i=[...this.client.producers.values()].filter(n=>n.peer===t&&
n.source===e),r=this.#o.get(t)??new Set;return i.length>0&&this.#o.set(t,r.add(e)),r.has(e)?i.some(({paused:n})=>!n):!s.
muted.includes(e)}#f(t){const e=this.#t.get(t);if(!e)return;const s=[...this.client.producers.values()].filter(i=>i.peer===
t);for(const[i,r]of e.tracks){r.enabled=this.#g(t,i);const n=i==="microphone"||i==="camera"||s.some(c=>c.source===i);n!==
e.emitted.has(i)&&(n?(e.emitted.add(i),this.emit("track",{peer:t,source:i,kind:r.kind,producer:null,track:r})):(e.emitted.
delete(i),this.emit("trackEnded",{peer:t,source:i,producer:null})))}}#r(t){const e=i=>{const r=this.local.get(i);return r?.
producer&&!r.muted&&!r.held?r.track:null},s=this.#u??={person:new MediaStream,screen:new MediaStream};for(const[i,r]of l(
t.pc.getTransceivers())){r.direction="sendrecv",r.sender.setStreams?.(s[R(i)?"screen":"person"]);const n=i==="camera"&&!t.
supportsScreens&&e("screen")||e(i);w(r.sender,n).catch(()=>{})}}mutedChanged(){for(const t of this.#t.values())this.#r(t)}async#d(t,e){
if(!e.supportsScreens||e.pc.signalingState!=="stable")return;const s=l(e.pc.getTransceivers()),i=[...this.local.keys()].
filter(r=>!s.has(r));if(i.length!==0){for(const r of i)e.pc.addTransceiver(b(r),{direction:"sendrecv"});this.#r(e),await this.#i(
t,e)}}async#i(t,e){if(!(this.#t.get(t)!==e||e.pc.signalingState!=="stable")){e.isOfferer=!0;try{await e.offer({direction:o},
{iceRestart:e.isAnswered&&e.pc.connectionState!=="connected"}),e.deliveredGeneration=e.generation}catch(s){if(!(s instanceof
S))throw s;e.isOfferer=!1,await this.#m(t,e,s)}}}async#m(t,e,s){if(s.reason!=="not_found"){if(!["conflict","stale_genera\
tion"].includes(s.reason))throw s;this.#s.has(t)||(s.reason==="stale_generation"?(e.generation=Number(s.data.generation),
await this.#i(t,e)):this.client.call("iceRestart",e.address,{timeoutMs:k}).catch(i=>this.problem(i)))}}async#w(t,e){const s=this.#s.
get(t);if(this.#s.delete(t),!s)return;const{sdp:i,generation:r}=s;if(r<=e.deliveredGeneration&&(this.client.you?.peer??"")>
t)return;e.isReplacedBy(i)&&(e=this.#l(t,!1)),e.hold(),e.updateIceServers(),await e.accept({type:"offer",sdp:i});for(const c of e.
pc.getTransceivers())c.mid===null&&c.stop();e.generation=r,e.isOfferer=!1,this.#r(e),g(e.pc),await e.answer();const n=this.
client.call("sdpAnswer",{...e.address,sdp:e.sdp,generation:r});e.release(),await n.catch(c=>{if(!this.#s.has(t))throw c}),
await this.#d(t,e)}}
