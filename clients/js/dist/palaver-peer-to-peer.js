import{preferRedundancy as g}from"./palaver-audio.js";import{Call as m,assignTrack as w,P2P as o,retryMs as v,Transport as y}from"./palaver-call.js";
import{RequestRefused as S}from"./palaver-errors.js";const h=new WeakMap,k=6e4,M=5e3,u=a=>/^a=fingerprint:.*/m.exec(a)?.[0]??
"",p={audio:["microphone","screenAudio"],video:["camera","screen"]},T=["main","slides"],O=1,b=a=>p.audio?.includes(a)?"a\
udio":"video",R=a=>a==="screen"||a==="screenAudio";function l(a){const e=new Map;for(const t of a){if(t.direction==="sto\
pped")continue;const s=p[t.receiver.track.kind]?.find(i=>!e.has(i));s&&e.set(s,t)}return e}function A(a){const e={};return a.
replace(/^m=(\w+) .*\r?\n(?:[ic]=.*\r?\n)*/gm,(t,s)=>{const i=T[e[s]=(e[s]??-1)+1];return i?`${t}a=content:${i}\r
`:t})}class E extends y{isOfferer;failures=0;tracks=new Map;emitted=new Set;supportsScreens=!1;deliveredGeneration=0;#t="";constructor(e,t,s){
super(e,o,t,i=>i===O),this.isOfferer=s}get sdp(){return A(super.sdp)}accept(e){return this.supportsScreens=/^a=content:main/m.
test(e.sdp??""),this.#t=u(e.sdp??""),super.accept(e)}answer(){return this.whileOpen(this.pc.createAnswer().then(e=>this.
setLocalDescription(e)))}isReplacedBy(e){return this.#t!==""&&this.#t!==u(e)}}export class PeerToPeerCall extends m{kind=o;#t=new Map;#s=new Map;#a=new Map;#u;#o=new Map;get connections(){
return[...this.#t.values()].map(({pc:e})=>e)}start(e){this.watchMedia(),this.listen({snapshot:({fresh:t})=>this.#h(t),peerLeft:({
peer:t})=>{this.#n(t);for(const s of[this.#s,this.#a,this.#o])s.delete(t)},changed:()=>[...this.#t.keys()].forEach(t=>this.#f(
t)),producerClosed:({id:t})=>this.closedByOther(t),transportOffer:t=>{t.transport===o&&this.#s.set(t.from,t),this.#e(t.from,
t.transport,s=>this.#w(t.from,s))},transportAnswer:t=>this.#e(t.from,t.transport,async s=>{t.generation!==s.generation||
s.pc.signalingState!=="have-local-offer"||(await s.accept({type:"answer",sdp:t.sdp}),await this.#d(t.from,s))}),transportIce:t=>this.#e(
t.from,t.transport,async s=>{t.generation>=s.generation&&await s.addCandidates(t.candidates??[])}),transportRestart:({from:t,
transport:s})=>this.#e(t,s,async i=>{i.pc.signalingState==="have-local-offer"&&await this.#i(t,this.#l(t,!0))})}),this.client.
state==="joined"&&this.#h(!0)}async publish(e){this.take(e);for(const t of[...this.local.values()])if(!t.producer)try{await this.
produce(t,{transport:o,label:o})}catch(s){this.problem(s)}for(const[t,s]of this.#t)this.#r(s),this.#e(t,o,()=>this.#d(t,
s))}close(){super.close();for(const e of[...this.#t.keys()])this.#n(e)}async restoreMedia(){await Promise.all([...this.#t].
map(async([e,t])=>{const{generation:s}=t;await t.isPathLost(this.isSilent)&&await this.#e(e,o,async()=>{t.generation===s&&
(t.needsRestart=!0,await this.#i(e,t))})}))}#h(e){if(e){for(const t of[...this.#t.keys()])this.#n(t);for(const t of this.
local.values())t.producer=""}for(const t of this.client.peers.keys()){const s=this.#t.get(t)??this.#c(t,!0);s.pc.connectionState!==
"connected"&&this.#e(t,o,()=>this.#i(t,s))}e&&this.publish({})}async#e(e,t,s){if(t!==o)return;const i=(this.#a.get(e)??Promise.
resolve()).then(async()=>{if(this.closed||!this.client.peers.has(e))return;const r=this.#t.get(e)??this.#c(e,!1);await s(
r).catch(n=>{n.reason!=="closed"&&this.problem(n)})});this.#a.set(e,i),await i}#c(e,t){const s=new E(this.client,e,t);if(s.
generation=h.get(this.client)?.get(e)??0,this.#t.set(e,s),t){for(const i of["audio","video"])s.pc.addTransceiver(i,{direction:"\
sendrecv"});this.#r(s)}return s.pc.ontrack=({track:i,transceiver:r})=>{const c=[...l(s.pc.getTransceivers().filter(({mid:d})=>d!==
null))].find(([,d])=>d===r)?.[0],f=s.supportsScreens&&c?c:i.kind==="audio"?"microphone":"camera";s.tracks.set(f,i),s.emitted.
delete(f),this.#f(e)},s.pc.onconnectionstatechange=()=>{const i=s.pc.connectionState;if(this.emit("connection",{peer:e,state:i}),
i==="connected"&&(s.failures=0),i==="disconnected"&&s.isOfferer&&this.client.state==="joined"&&this.restoreMedia(),i!=="\
failed")return;const r=()=>s.isOfferer||s.pc.connectionState==="failed",n=v(s.failures++)+(s.isOfferer?0:M);setTimeout(()=>this.#e(
e,o,async()=>r()?this.#i(e,s):void 0),n)},s}#n(e){const t=this.#t.get(e);if(t){this.#t.delete(e),t.close(),this.#p(e,t.generation);
for(const s of t.emitted)this.emit("trackEnded",{peer:e,source:s,producer:null})}}#p(e,t){const s=h.get(this.client)??new Map;
h.set(this.client,s),this.client.peers.has(e)?s.set(e,t):s.delete(e)}#l(e,t){return this.#n(e),this.#c(e,t)}#g(e,t){const s=this.
client.peers.get(e);if(!s||s.role==="observer")return!1;const i=[...this.client.producers.values()].filter(n=>n.peer===e&&
n.source===t),r=this.#o.get(e)??new Set;return i.length>0&&this.#o.set(e,r.add(t)),r.has(t)?i.some(({paused:n})=>!n):!s.
muted.includes(t)}#f(e){const t=this.#t.get(e);if(!t)return;const s=[...this.client.producers.values()].filter(i=>i.peer===
e);for(const[i,r]of t.tracks){r.enabled=this.#g(e,i);const n=i==="microphone"||i==="camera"||s.some(c=>c.source===i);n!==
t.emitted.has(i)&&(n?(t.emitted.add(i),this.emit("track",{peer:e,source:i,kind:r.kind,producer:null,track:r})):(t.emitted.
delete(i),this.emit("trackEnded",{peer:e,source:i,producer:null})))}}#r(e){const t=i=>{const r=this.local.get(i);return r?.
producer&&!r.muted&&!r.held?r.track:null},s=this.#u??={person:new MediaStream,screen:new MediaStream};for(const[i,r]of l(
e.pc.getTransceivers())){r.direction="sendrecv",r.sender.setStreams?.(s[R(i)?"screen":"person"]);const n=i==="camera"&&!e.
supportsScreens&&t("screen")||t(i);w(r.sender,n).catch(()=>{})}}mutedChanged(){for(const e of this.#t.values())this.#r(e)}async#d(e,t){
if(!t.supportsScreens||t.pc.signalingState!=="stable")return;const s=l(t.pc.getTransceivers()),i=[...this.local.keys()].
filter(r=>!s.has(r));if(i.length!==0){for(const r of i)t.pc.addTransceiver(b(r),{direction:"sendrecv"});this.#r(t),await this.#i(
e,t)}}async#i(e,t){if(!(this.#t.get(e)!==t||t.pc.signalingState!=="stable")){t.isOfferer=!0;try{await t.offer({direction:o},
{iceRestart:t.isAnswered&&t.pc.connectionState!=="connected"}),t.deliveredGeneration=t.generation}catch(s){if(!(s instanceof
S))throw s;t.isOfferer=!1,await this.#m(e,t,s)}}}async#m(e,t,s){if(s.reason!=="not_found"){if(!["conflict","stale_genera\
tion"].includes(s.reason))throw s;this.#s.has(e)||(s.reason==="stale_generation"?(t.generation=Number(s.data.generation),
await this.#i(e,t)):this.client.call("iceRestart",t.address,{timeoutMs:k}).catch(i=>this.problem(i)))}}async#w(e,t){const s=this.#s.
get(e);if(this.#s.delete(e),!s)return;const{sdp:i,generation:r}=s;if(r<=t.deliveredGeneration&&(this.client.you?.peer??"")>
e)return;t.isReplacedBy(i)&&(t=this.#l(e,!1)),t.hold(),t.updateIceServers(),await t.accept({type:"offer",sdp:i});for(const c of t.
pc.getTransceivers())c.mid===null&&c.stop();t.generation=r,t.isOfferer=!1,this.#r(t),g(t.pc),await t.answer();const n=this.
client.call("sdpAnswer",{...t.address,sdp:t.sdp,generation:r});t.release(),await n.catch(c=>{if(!this.#s.has(e))throw c}),
await this.#d(e,t)}}
