const b=1e3,m=["microphone","camera"],f=(u,e)=>u.peer===e?.peer&&u.kind===e.kind&&u.source===e.source,a=(u,e)=>{if(typeof u!=
"object"||typeof e!="object"||!u||!e)return u===e;const r=Object.keys(u);return r.length===Object.keys(e).length&&r.every(
s=>a(u[s],e[s]))},h=u=>({attributes:{},suspended:!1,muted:[],...u,id:u.peer});export class Leases extends Map{#e=0;set(e,{
peer:r,number:s}){return this.#e=Math.max(this.#e,s),super.set(e,{peer:r,number:s})}holds(e,r){return r>=(this.get(e)?.number??
this.#e+1)}*replace(e={}){const r=new Map(Object.entries(e));for(const[s,i]of[...this])r.get(s)?.number!==i.number&&(this.
delete(s),yield["leaseEnded",{name:s,...i,reason:"disconnected"}]);for(const[s,i]of r)this.has(s)||(this.set(s,i),yield[
"leaseTaken",{name:s,...i}])}}export class Room{you=null;details=null;peers=new Map;producers=new Map;leases=new Leases;#e=new Set;#s=new Set;applyReply(e,r,s){
if(e==="createProducer")this.#e.add(s.id);else if(e==="closeProducer")this.#e.delete(r.id)||this.producers.delete(r.id);else if(e===
"sendMessage")this.#t(s.id);else if(e==="updatePeer")this.apply("peerUpdated",{...s,peer:r.peer??this.you?.peer});else if(e===
"updateRoom"&&this.details){const i=Object.entries({...this.details.attributes,...r.attributes}).filter(([,c])=>c!==null),
t=(r.maxPeers??this.details.maxPeers)||void 0;this.apply("roomUpdated",{attributes:Object.fromEntries(i),maxPeers:t})}else if(e===
"mute"||e==="unmute")this.#i(r.target,e==="mute");else if(e==="pauseProducer"||e==="resumeProducer"){const i=this.producers.
get(r.id);i&&(i.paused=s.paused.self||s.paused.moderator)}else e==="setRole"?this.apply("peerRole",{...r,role:s.role}):e===
"refreshToken"&&this.you?this.you.grants=s.grants??this.you.grants:e==="claim"&&this.you?this.leases.set(r.name,{peer:this.
you.peer,number:s.number}):e==="release"&&s.changed?this.leases.delete(r.name):e==="lockRoom"?this.apply("roomLocked",{mode:r.
mode??"closed"}):e==="unlockRoom"&&this.apply("roomUnlocked",{})}acceptsMessage(e){return(!e||e==="moderators"||[...e].some(
s=>this.peers.has(s)||s===this.you?.peer))&&this.you?.grants.canPublishData!==!1}#i(e,r){if(e==="self")return;const s=e.
producer?this.producers.get(e.producer):void 0,[i,t]=[s?.peer??e.peer,s?.source??e.source],c=({peer:d,identity:o})=>i?i===
d:!e.producer&&![d,o].some(n=>e.allExcept?.includes(n));for(const d of[...this.peers.values()].filter(c)){const o=m.filter(
n=>(t??n)===n);this.apply(r?"mediaMuted":"mediaUnmuted",{peer:d.peer,sources:o});for(const n of r?s?[s]:this.producers.values():
[])n.peer===d.peer&&(t??n.source)===n.source&&(n.paused=!0)}}apply(e,{epoch:r,seq:s,prev:i,...t}){const c=t.peer===this.
you?.peer,d=this.peers.get(t.peer),o=this.producers.get(t.id),n=this.peers.get(t.from);return e==="message"?this.#t(t.id):
(e==="peerJoined"&&!c?this.peers.set(t.peer,h(t)):e==="peerLeft"?this.peers.delete(t.peer):e==="peerSuspended"&&d?d.suspended=
!0:e==="peerResumed"&&d?d.suspended=!1:e==="peerRole"&&d?d.role=t.role:e==="mediaMuted"&&d?d.muted=[...new Set([...d.muted,
...t.sources??[]])]:e==="mediaUnmuted"&&d?d.muted=d.muted.filter(p=>!t.sources?.includes(p)):(e==="transportOffer"||e===
"transportAnswer")&&n?n.muted=t.muted??[]:e==="peerUpdated"&&(d??c)?Object.assign(d??this.you??{},{name:t.name??"",attributes:t.
attributes??{}}):e==="roomUpdated"&&this.details?Object.assign(this.details,{attributes:t.attributes??{},maxPeers:t.maxPeers}):
e==="producerAdded"&&!c?this.producers.set(t.id,{paused:!1,...t}):e==="producerClosed"?(this.producers.delete(t.id),this.#e.
delete(t.id)):e==="producerPaused"&&o?o.paused=t.paused??!0:e==="producerResumed"&&o?o.paused=!1:e==="leaseTaken"?this.leases.
set(t.name,t):e==="leaseEnded"?this.leases.delete(t.name):e==="roomLocked"&&this.details?this.details.locked=t.mode??!0:
e==="roomUnlocked"&&this.details?this.details.locked=!1:(e==="recordingStarted"||e==="recordingEnded")&&this.details?this.
details.recorded=e==="recordingStarted":e==="youRole"&&this.you&&Object.assign(this.you,{role:t.role,grants:t.grants}),!0)}replace(e,r){
const[s,i,t,c]=[this.peers,this.producers,this.#e,this.#r()];[this.you,this.details]=[{...e.you,id:e.you.peer},e.room],this.
peers=new Map(e.peers.map(o=>[o.peer,h(o)])),this.producers=new Map(e.producers.filter(({peer:o})=>o!==e.you.peer).map(o=>[
o.id,{...o}])),this.#e=new Set((e.you.producers??[]).map(({id:o})=>o));const d=[];if(!r&&e.you.producers)for(const o of t)
this.#e.has(o)||d.push(["producerClosed",{id:o,peer:e.you.peer,reason:"missed"}]);d.push(...this.#d(s,i),...this.leases.
replace(e.room.leases),...this.#o(c));for(const o of e.messages??[])this.#t(o.id)&&d.push(["message",o]);return d}#t(e){
return this.#s.has(e)?!1:(this.#s.add(e),this.#s.size>1e3&&this.#s.delete(this.#s.keys().next().value??""),!0)}#r(){const{
you:e,details:r}=this;if(!e||!r)return new Map;const{attributes:s,maxPeers:i,locked:t,lock:c,recorded:d}=r,o="hidden",n=[
["youRole",{role:e.role,grants:e.grants,by:o}],["roomUpdated",{attributes:s,...i&&{maxPeers:i},by:o}],t?["roomLocked",{mode:c??
"closed",by:o}]:["roomUnlocked",{by:o}],[d?"recordingStarted":"recordingEnded",{}]];for(const l of[e,...this.peers.values()])
n.push(["peerUpdated",{peer:l.peer,name:l.name??"",attributes:l.attributes??{},by:o}]);for(const{peer:l,role:g}of this.peers.
values())n.push(["peerRole",{peer:l,role:g,by:o}]);const p=l=>"peer"in l&&l.peer!==e.peer?l.peer:"";return new Map(n.map(
l=>[`${l[0]} ${p(l[1])}`,l]))}*#o(e){for(const[r,s]of e.size?this.#r():[]){const i=e.get(r),t=r.endsWith(" ");(i?!a({...i[1],
peer:""},{...s[1],peer:""}):t)&&(yield s)}}*#d(e,r){for(const[s,i]of r)f(i,this.producers.get(s))||(yield["producerClose\
d",{id:s,peer:i.peer}]);for(const s of e.keys())this.peers.has(s)||(yield["peerLeft",{peer:s,reason:"timeout"}]);for(const[
s,i]of this.peers)e.has(s)||(yield["peerJoined",i]),i.suspended!==(e.get(s)?.suspended??!1)&&(yield[i.suspended?"peerSus\
pended":"peerResumed",{peer:s}]);for(const[s,i]of this.producers){const t=r.get(s);f(i,t)?t?.paused!==i.paused&&(yield[i.
paused?"producerPaused":"producerResumed",{...i}]):yield["producerAdded",i]}}}
