import{Leases as g}from"./palaver-leases.js";const b=1e3,k=["microphone","camera"],f=(n,e)=>n.peer===e?.peer&&n.kind===e.
kind&&n.source===e.source,h=(n,e)=>{if(typeof n!="object"||typeof e!="object"||!n||!e)return n===e;const t=Object.keys(n);
return t.length===Object.keys(e).length&&t.every(r=>h(n[r],e[r]))},a=n=>({attributes:{},suspended:!1,muted:[],...n,id:n.
peer});export class Room{you=null;head=null;peers=new Map;producers=new Map;leases=new g;#e=new Set;#s=new Set;applyReply(e,t,r){
if(e==="createProducer")this.#e.add(r.id);else if(e==="closeProducer")this.#e.delete(t.id)||this.producers.delete(t.id);else if(e===
"sendMessage")this.#r(r.id);else if(e==="updatePeer")this.apply("peerUpdated",{...r,peer:t.peer??this.you?.peer});else if(e===
"updateRoom"&&this.head){const i=Object.entries({...this.head.attributes,...t.attributes}).filter(([,l])=>l!==null),s=(t.
maxPeers??this.head.maxPeers)||void 0;this.apply("roomUpdated",{attributes:Object.fromEntries(i),maxPeers:s})}else if(e===
"mute"||e==="unmute")this.#t(t.target,e==="mute");else if(e==="pauseProducer"||e==="resumeProducer"){const i=this.producers.
get(t.id);i&&(i.paused=r.paused.self||r.paused.moderator)}else e==="setRole"?this.apply("peerRole",{...t,role:r.role}):e===
"claim"&&this.you?this.leases.set(t.name,{peer:this.you.peer,number:r.number}):e==="release"&&r.changed?this.leases.delete(
t.name):e==="lockRoom"?this.apply("roomLocked",{mode:t.mode??"closed"}):e==="unlockRoom"&&this.apply("roomUnlocked",{})}acceptsMessage(e){
return(!e||e==="moderators"||[...e].some(r=>this.peers.has(r)||r===this.you?.peer))&&this.you?.grants.canPublishData!==!1}#t(e,t){
if(e==="self")return;const r=e.producer?this.producers.get(e.producer):void 0,[i,s]=[r?.peer??e.peer,r?.source??e.source],
l=({peer:d,identity:o})=>i?i===d:!e.producer&&![d,o].some(u=>e.allExcept?.includes(u));for(const d of[...this.peers.values()].
filter(l)){const o=k.filter(u=>(s??u)===u);this.apply(t?"mediaMuted":"mediaUnmuted",{peer:d.peer,sources:o});for(const u of t?
r?[r]:this.producers.values():[])u.peer===d.peer&&(s??u.source)===u.source&&(u.paused=!0)}}apply(e,{epoch:t,seq:r,prev:i,
...s}){const l=s.peer===this.you?.peer,d=this.peers.get(s.peer),o=this.producers.get(s.id),u=this.peers.get(s.from);return e===
"message"?this.#r(s.id):(e==="peerJoined"&&!l?this.peers.set(s.peer,a(s)):e==="peerLeft"?this.peers.delete(s.peer):e==="\
peerSuspended"&&d?d.suspended=!0:e==="peerResumed"&&d?d.suspended=!1:e==="peerRole"&&d?d.role=s.role:e==="mediaMuted"&&d?
d.muted=[...new Set([...d.muted,...s.sources??[]])]:e==="mediaUnmuted"&&d?d.muted=d.muted.filter(p=>!s.sources?.includes(
p)):(e==="transportOffer"||e==="transportAnswer")&&u?u.muted=s.muted??[]:e==="peerUpdated"&&(d??l)?Object.assign(d??this.
you??{},{name:s.name??"",attributes:s.attributes??{}}):e==="roomUpdated"&&this.head?Object.assign(this.head,{attributes:s.
attributes??{},maxPeers:s.maxPeers}):e==="producerAdded"&&!l?this.producers.set(s.id,{paused:!1,...s}):e==="producerClos\
ed"?(this.producers.delete(s.id),this.#e.delete(s.id)):e==="producerPaused"&&o?o.paused=s.paused??!0:e==="producerResume\
d"&&o?o.paused=!1:e==="leaseTaken"?this.leases.set(s.name,s):e==="leaseEnded"?this.leases.delete(s.name):e==="roomLocked"&&
this.head?this.head.locked=s.mode??!0:e==="roomUnlocked"&&this.head?this.head.locked=!1:(e==="recordingStarted"||e==="re\
cordingEnded")&&this.head?this.head.recorded=e==="recordingStarted":e==="youRole"&&this.you&&Object.assign(this.you,{role:s.
role,grants:s.grants}),!0)}replace(e,t){const[r,i,s,l]=[this.peers,this.producers,this.#e,this.#o()];[this.you,this.head]=
[{...e.you,id:e.you.peer},e.room],this.peers=new Map(e.peers.map(o=>[o.peer,a(o)])),this.producers=new Map(e.producers.filter(
({peer:o})=>o!==e.you.peer).map(o=>[o.id,{...o}])),this.#e=new Set((e.you.producers??[]).map(({id:o})=>o));const d=[];if(!t&&
e.you.producers)for(const o of s)this.#e.has(o)||d.push(["producerClosed",{id:o,peer:e.you.peer,reason:"missed"}]);d.push(
...this.#d(r,i),...this.leases.replace(e.room.leases),...this.#i(l));for(const o of e.messages??[])this.#r(o.id)&&d.push(
["message",o]);return d}#r(e){return this.#s.has(e)?!1:(this.#s.add(e),this.#s.size>b&&this.#s.delete(this.#s.keys().next().
value??""),!0)}#o(){const{you:e,head:t}=this;if(!e||!t)return new Map;const{attributes:r,maxPeers:i,locked:s,lock:l,recorded:d}=t,
o="hidden",u=[["youRole",{role:e.role,grants:e.grants,by:o}],["roomUpdated",{attributes:r,...i&&{maxPeers:i},by:o}],s?["\
roomLocked",{mode:l??"closed",by:o}]:["roomUnlocked",{by:o}],[d?"recordingStarted":"recordingEnded",{}]];for(const c of[
e,...this.peers.values()])u.push(["peerUpdated",{peer:c.peer,name:c.name??"",attributes:c.attributes??{},by:o}]);for(const{
peer:c,role:m}of this.peers.values())u.push(["peerRole",{peer:c,role:m,by:o}]);const p=c=>"peer"in c&&c.peer!==e.peer?c.
peer:"";return new Map(u.map(c=>[`${c[0]} ${p(c[1])}`,c]))}*#i(e){for(const[t,r]of e.size?this.#o():[]){const i=e.get(t),
s=t.endsWith(" ");(i?!h({...i[1],peer:""},{...r[1],peer:""}):s)&&(yield r)}}*#d(e,t){for(const[r,i]of t)f(i,this.producers.
get(r))||(yield["producerClosed",{id:r,peer:i.peer}]);for(const r of e.keys())this.peers.has(r)||(yield["peerLeft",{peer:r,
reason:"timeout"}]);for(const[r,i]of this.peers)e.has(r)||(yield["peerJoined",i]),i.suspended!==(e.get(r)?.suspended??!1)&&
(yield[i.suspended?"peerSuspended":"peerResumed",{peer:r}]);for(const[r,i]of this.producers){const s=t.get(r);f(i,s)?s?.
paused!==i.paused&&(yield[i.paused?"producerPaused":"producerResumed",{...i}]):yield["producerAdded",i]}}}
