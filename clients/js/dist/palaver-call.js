import{preferRedundancy as h,withStereo as f}from"./palaver-audio.js";import{CallStateTracker as m,SOURCES as l,tracksOf as g}from"./palaver-call-state.js";
import{Emitter as w}from"./palaver-emitter.js";import{PalaverError as S,RequestRefused as v}from"./palaver-errors.js";import{
newId as d}from"./palaver-requests.js";import{StatsMeter as C}from"./palaver-stats.js";export{d as newId};export const P2P="\
p2p";const k=32,p=20,a=new WeakMap;export const assignedTrack=r=>a.has(r)?a.get(r)??null:r.track;export function assignTrack(r,e){
return a.set(r,e),r.replaceTrack(e)}const y=200,M=200,b=2,P=5e3;let u=!1;export function prepareConnections(){if(u||!globalThis.
RTCPeerConnection)return;u=!0;const r=new RTCPeerConnection;for(const e of["audio","video"])r.addTransceiver(e,{direction:"\
recvonly"});h(r),r.createOffer().catch(()=>{}).finally(()=>r.close())}export const retryMs=r=>Math.min(15e3,1e3*2**r);function T(r){
const e=typeof r=="string"?{candidate:r}:r??{},t=e.sdpMLineIndex??(e.sdpMid==null?0:null);return{...e,sdpMLineIndex:t,candidate:(e.
candidate??"").trim()}}export class Transport{client;name;isStereo;address;pc;generation=0;needsRestart=!1;#e=[];#i;#t=!0;#r=!1;#c=[];#s=()=>{};#n=new Promise(
(e,t)=>this.#s=t);constructor(e,t,s,i=c=>!1){this.client=e,this.name=t,this.isStereo=i,this.#n.catch(()=>{}),this.address=
s?{transport:t,to:s}:{transport:t},this.pc=new RTCPeerConnection({iceServers:e.iceServers,bundlePolicy:"max-bundle"}),this.
pc.onicecandidate=({candidate:c})=>{c?.candidate?this.#e.push(c.toJSON()):c||(this.#r=!0),this.#i??=setTimeout(()=>this.#o(),
p)}}updateIceServers(){this.pc.setConfiguration?.({...this.pc.getConfiguration(),iceServers:this.client.iceServers})}offer(e,t){
return this.whileOpen(this.#l(e,t))}async#l(e,t){this.hold();const s=this.needsRestart||t?.iceRestart===!0;this.needsRestart=
!1,s&&this.updateIceServers(),h(this.pc),await this.setLocalDescription(await this.pc.createOffer({...t,iceRestart:s}));
const i=++this.generation,c=this.client.call("sdpOffer",{...this.address,...e,sdp:this.sdp,generation:i});this.release();
try{return await c}catch(n){throw this.hold(),this.pc.signalingState==="have-local-offer"&&await this.pc.setLocalDescription(
{type:"rollback"}),n}}async setLocalDescription({type:e,sdp:t=""}){const s=f(t,(c,n)=>this.isStereo(n));(s===t||await this.
pc.setLocalDescription({type:e,sdp:s}).then(()=>!1,()=>!0))&&await this.pc.setLocalDescription({type:e,sdp:t})}whileOpen(e){
return Promise.race([e,this.#n])}get sdp(){return this.pc.localDescription?.sdp??""}hold(){this.#t=!0,this.#e=[]}release(){
this.#t=!1,this.#i??=setTimeout(()=>this.#o(),p)}#o(){if(this.#i=void 0,!(this.#t||this.pc.signalingState==="closed"))for(;this.#e.
length>0||this.#r;){const e=this.#e.splice(0,k),t=this.#r&&this.#e.length===0;t&&(this.#r=!1);const s={...this.address,generation:this.
generation,candidates:e,...t&&{end:t}};this.client.call("iceCandidate",s).catch(()=>{})}}accept(e){return this.whileOpen(
this.#d(e))}async#d(e){await this.pc.setRemoteDescription(e);for(const t of this.#c.splice(0))await this.#a(t)}async addCandidates(e){
for(const t of e.map(T))this.pc.remoteDescription?await this.#a(t):this.#c.push(t)}#a(e){return this.whileOpen(this.pc.addIceCandidate(
e)).catch(t=>console.debug("candidate refused",t))}get isAnswered(){return this.pc.currentRemoteDescription!==null}async isPathLost(e){
if(!this.isAnswered||this.pc.signalingState!=="stable")return!1;if(e||this.pc.connectionState!=="connected")return!0;const t=await this.#h();
return await new Promise(s=>setTimeout(s,y)),this.pc.connectionState!=="connected"||await this.#h()===t}async#h(){let e=0;
for(const{type:t,bytesReceived:s=0}of(await this.pc.getStats()).values())t==="candidate-pair"&&(e+=s);return e}close(){clearTimeout(
this.#i),this.pc.onicecandidate=this.pc.onconnectionstatechange=this.pc.ontrack=null,this.pc.close(),this.#s(new S("the \
connection was closed","closed"))}}export class Call extends w{client;kind="node";state;local=new Map;closed=!1;isBlocked=!1;#e=[];#i=new C;#t={
newest:0,idleChecks:0,probedAt:0};constructor(e){super(),this.client=e,this.state=new m(this),this.listen({youMuted:({producers:s})=>this.#c(
s,!0),producerResumed:({id:s})=>this.#c([s],!1),state:({state:s,resumed:i})=>s==="joined"&&i&&void this.restoreMedia()});
const t=()=>this.client.state==="joined"&&void this.restoreMedia();for(const[s,i]of[[globalThis,"online"],[globalThis.navigator?.
connection,"change"]])s?.addEventListener?.(i,t),this.#e.push(()=>s?.removeEventListener?.(i,t))}watchMedia(){const e=setInterval(
()=>this.#r(),M);this.#e.push(()=>clearInterval(e))}get isSilent(){return this.#t.newest>0&&this.#t.idleChecks>=b}#r(){const{
newest:e,idleChecks:t,probedAt:s}=this.#t,c=this.connections.flatMap(o=>o.getReceivers()).flatMap(o=>o.getSynchronizationSources?.()??
[]).map(({timestamp:o})=>o),n=Math.max(0,...c);this.#t={newest:n,idleChecks:n===e?t+1:0,probedAt:s},!(!this.isSilent||Date.
now()-s<P)&&(this.#t.probedAt=Date.now(),this.client.checkSocket())}async restoreMedia(){}get connections(){return[]}demandOf(e){}take(e){
for(const t of l){const s=e[t];!s||s===this.local.get(t)?.track||(this.unpublish(t),this.local.set(t,{source:t,kind:s.kind===
"audio"?"audio":"video",track:s,muted:!s.enabled,held:!1,producer:""}))}this.state.changed()}publish(e){return Promise.resolve()}async replace(e,t){
const s=this.local.get(e);if(!s)return this.publish({[e]:t});const i=s.track;s.track=t,t.enabled=!s.muted,this.state.changed();
const c=this.connections.flatMap(n=>n.getSenders()).filter(n=>assignedTrack(n)===i);await Promise.all(c.map(n=>assignTrack(
n,t)))}async unpublish(e){const t=this.local.get(e);t&&(this.#n(t),t.producer&&await this.client.call("closeProducer",{id:t.
producer}).catch(s=>this.problem(s)))}async stats(){const e=new Map;for(const t of this.state.participants.filter(({isYou:s})=>!s))
for(const s of l.flatMap(i=>g(t,i)))e.set(s.id,t.peer);return this.#i.read(await Promise.all(this.connections.map(t=>t.getStats())),
e)}#c(e,t){for(const s of this.local.values())e.includes(s.producer)&&(s.held=t);this.#s()}#s(){this.mutedChanged(),this.
state.changed()}#n(e){this.local.delete(e.source),this.#s()}listen(e){for(const[t,s]of Object.entries(e))this.#e.push(this.
client.on(t,s))}async produce(e,t){if(this.closed)return;e.producer=d();const{source:s,kind:i,muted:c,producer:n}=e;try{
const o=await this.client.call("createProducer",{id:n,kind:i,source:s,paused:c,...t});e.held=o.paused&&!c,this.state.changed()}catch(o){
throw e.producer===n&&(e.producer=""),o instanceof v&&this.#n(e),o}}async setMuted(e,t){const s=this.local.get(e);if(!s)
return!1;if(s.muted=t,s.track.enabled=!t,this.#s(),!s.producer)return!t;const{paused:i}=await this.client.call(t?"pauseP\
roducer":"resumeProducer",{id:s.producer});return s.held=i.moderator,this.#s(),!(i.self||i.moderator)}mutedChanged(){}localOf(e){
return[...this.local.values()].find(t=>t.producer===e)}closedByOther(e){const t=this.localOf(e);t&&(this.#n(t),this.emit(
"unpublished",{source:t.source}))}problem(e){!this.closed&&e?.reason!=="rejoined"&&this.emit("problem",{error:e})}close(){
if(!this.closed){this.closed=!0;for(const e of this.#e)e();for(const{producer:e}of this.local.values())e&&this.client.call(
"closeProducer",{id:e}).catch(()=>{})}}}
