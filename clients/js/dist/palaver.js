import{Credentials as d}from"./palaver-credentials.js";import{Emitter as f}from"./palaver-emitter.js";import{diagnoseHandshake as w,
ConnectionLost as h,PalaverError as l,PeerRefused as m,RequestRefused as u}from"./palaver-errors.js";import{openFirst as p}from"./palaver-happy-eyeballs.js";
import{NETWORK_CHANGED_MS as g,Heartbeat as y,MEDIA_STOPPED_MS as k}from"./palaver-heartbeat.js";import{PeerRequests as v}from"./palaver-peer-requests.js";
import{joinRetryMs as S,Reconnector as M}from"./palaver-reconnector.js";import{newId as E,PendingRequests as b}from"./palaver-requests.js";
import{Room as j}from"./palaver-room.js";import{Route as R}from"./palaver-route.js";import{UnreliableChannel as P}from"./palaver-unreliable-channel.js";
export{h as ConnectionLost,f as Emitter,l as PalaverError,m as PeerRefused,u as RequestRefused};const T=1,a=15e3,_=1e4,C=4,
D=2e4;export class Palaver extends f{state="idle";iceServers=[];rttMs=null;#f;#t=null;#n=new b;#s=new j;#o=new v((t,e)=>this.
call("sendMessage",t,e));#M=new P((t,e)=>this.#w(t,e));#E=!1;#a=0;#m=null;#b="";#i;#c=null;#e=new d;#h=new y;#p=null;#g=()=>{};#j=({
type:t})=>{this.#g(),this.#h.probe(t==="online"||t==="offline"?g:void 0)};#x=t=>{"persisted"in t&&t.persisted||(this.#P(),
this.#l(new h(1e3,"the page was closed")))};#y=null;#R=()=>{};#k=new Promise((t,e)=>this.#R=e);constructor(t,{WebSocket:e}={}){
super(),this.#f=e,this.#i=new R(t),this.#k.catch(()=>{})}get url(){return this.#i.current}get you(){return this.#s.you}get room(){
return this.#s.details}get peers(){return this.#s.peers}get producers(){return this.#s.producers}get leases(){return this.#s.
leases}async join({token:t,wait:e=!1,...s}){await this.#T("join",t,()=>this.#L(s,e))}authenticate(t){return this.#T("aut\
henticate",t,async()=>{const e=await this.#_();this.#u("open");for(const s of this.#n.messages)this.#v(s);return e})}setToken(t){
this.#e.replace(this,t)}async call(t,e={},{timeoutMs:s=a}={}){const i=Date.now()+s;for(;;){if(this.state==="closed"||this.
state==="idle"){const n=this.#y?`the session has ended: ${this.#y.message}`:"not in a room";throw new l(`${t}: ${n}`,"wr\
ong_state")}try{return await this.#d(t,e,i-Date.now(),["joined","open"].includes(this.state),n=>(this.#s.applyReply(t,e,
n),t==="refreshToken"&&this.#e.storeRenewed(n.token??e.token),n.iceServers&&(this.iceServers=n.iceServers),this.emit("ch\
anged",{}),n))}catch(n){const o=n instanceof u?n.waitMs:null;if(o===null||Date.now()+o>i)throw n;await this.#S(o)}}}async say(t,{
topic:e="chat",...s}={}){const i={topic:e,data:t,...s,id:E()};return s.lossy&&!s.keep&&this.#s.acceptsMessage(s.to)&&this.#M.
send(i)?i.id:(await this.call("sendMessage",i)).id}carryLossy(t){this.#E&&this.#M.open(t)}checkSocket(){this.#h.probe(k)}async ask(t,e,s=null,{
timeoutMs:i=_}={}){return this.#o.ask(this.peers.get(t),e,s,i)}answer(t,e){return this.#o.methods.set(t,e),()=>{this.#o.
methods.delete(t)}}async leave(){this.state==="joined"?await this.call("leave",{},{timeoutMs:2e3}).catch(()=>{}):this.#P(),
this.#l(new h(1e3,"you left"))}#P(){this.#c&&this.state!=="closed"&&this.#d("leave",{},a,!0,()=>{}).catch(()=>{})}#d(t,e,s,i,n){
const{message:o,reply:r}=this.#n.create(t,e,s,n);return i&&this.#v(o),r}#v(t){this.#t?.readyState===T&&this.#t.send(t.text)}async#S(t){
let e;const s=new Promise(i=>e=setTimeout(i,t));await Promise.race([s,this.#k]).finally(()=>clearTimeout(e))}async#T(t,e,s){
if(!(this.state==="idle"||this.state==="open"&&t==="join"))throw new l(`${t} may be called once`,"wrong_state");if(!this.#f&&
!globalThis.WebSocket)throw new l("no WebSocket here: take Node 22, or give a class, new Palaver(url, { WebSocket })","u\
nsupported");this.#e.set(e),this.#A("addEventListener"),this.#u("connecting");try{return await Promise.race([s(),this.#k])}catch(n){
throw this.#l(n),n}}async#_(){return await this.#C(),this.#d("auth",{token:await this.#e.token()},a,!0,t=>t)}async#L({room:t,
...e},s){let i=Date.now()+a;for(let n=0;;)try{await this.#C(t),this.#c??={...e,room:t??String((await this.#_()).grants.room)},
await this.#D();return}catch(o){const r=o instanceof u&&o.reason==="unavailable"?o.waitMs:null,c=s?S(o):null;if(r!==null&&
Date.now()+r<i)this.#r(1e3),await this.#S(r);else if(n<C&&this.#i.sent(o))n++,this.#i.next();else if(c!==null)o.reason.startsWith(
"room_")||this.#r(1e3),this.#u("waiting",{error:o}),await this.#S(c),[i,n]=[Date.now()+a,0];else throw o}}async#C(t=this.#c?.
room??this.#e.room){this.#t||await this.#q(e=>p([this.url].values(),e,this.#f,t)).catch(async e=>{throw this.state!=="cl\
osed"&&e.code===1006?await w(e,this.url):e})}async#D(){const t=this.#m,e=this.room?.call,s=await this.#e.token(this.state===
"waiting"?D:0),i={...this.#c,...e&&{call:e},token:s},n=o=>this.#t?this.#d("join",o,a,!0,this.#O.bind(this)):Promise.reject(
new h(1006));if(t){const o={ticket:t,lastSeq:this.#a,epoch:this.room?.epoch};try{return await n({...i,resume:o,producers:void 0,
offer:void 0})}catch(r){if(!(r instanceof u)||r.retry!=="never")throw r;this.url===this.#b&&(this.#m=null)}}return n(i)}async#q(t){
this.#p=new AbortController;const{url:e,socket:s}=await t(this.#p);if(this.state==="closed")throw s.close(1e3),new h(1e3,
"you left");this.#i.current=e,this.#t=s,s.onmessage=({data:i})=>this.#I(s,i),s.onclose=({code:i,reason:n})=>s===this.#t&&
this.#r(i,n)}#r(t,e=""){const s=this.#t;if(!s)return;this.#t=null,this.#h.stop(),s.close(t>=4e3?t:1e3);const i=new h(t,e);
t===4501&&this.state!=="joined"&&Object.assign(i,{reason:"timeout",final:!1}),this.#n.fail(i,n=>["auth","join","heartbea\
t"].includes(n)),this.state==="open"||this.state==="joined"&&i.final?this.#l(i):this.state==="joined"&&this.#N(i)}async#N(t){
let e=t;const s=new M(t,this.#i,i=>this.#u("reconnecting",i));for(this.#g=()=>s.wake();;)try{await this.#q(i=>s.open(e,i,
this.#f,this.#c?.room)),await this.#D();return}catch(i){if(e=i,this.#i.sent(i),this.state==="closed")return;const n=i.reason===
"limit";if(i.final||i.retry==="never"&&!this.#i.refused(n))return this.#l(i);this.#r(1e3)}}#l(t){if(this.state==="closed")
return;this.#y=t,this.#A("removeEventListener"),this.#u("closed",{error:t}),this.#R(t),this.#g(),this.#p?.abort(),this.#h.
stop();const e=this.#t;this.#t=null,e?.close(1e3),this.#n.fail(t),this.#o.fail(t),this.#e.release()}#A(t){for(const e of[
"online","offline","pageshow"])globalThis[t]?.(e,this.#j);globalThis.document?.[t]("visibilitychange",this.#j),globalThis[t]?.(
"pagehide",this.#x)}#u(t,e={}){this.state=t,this.emit("state",{state:t,...e})}#I(t,e){if(t===this.#t){this.#h.onMessage();
try{const s=JSON.parse(e);for(const i of Array.isArray(s)?s:[s]){if(t!==this.#t)return;i.method!==void 0?this.#w(i.method,
i.params??{}):this.#n.settle(i)}}catch(s){console.error("not a message of this protocol",s),t===this.#t&&this.#r(1002,"n\
ot a message of this protocol")}}}#w(t,e,s=!1){if(e.seq!==void 0){if(!s&&(e.prev!==this.#a||e.epoch!==this.room?.epoch))
return this.#r(4010,"an event is missing");this.#a=e.seq}if(t==="peerLeft")for(const{id:i,peer:n}of[...this.producers.values()])
n===e.peer&&this.#w("producerClosed",{id:i,peer:n,reason:e.reason});t==="youToken"&&this.#e.handleExpiry(this,e.token),!(!this.#s.
apply(t,e)||this.#o.handleEvent(t,e,this.peers))&&(this.emit(t,e),this.emit("changed",{}))}#O(t){[this.#m,this.#b]=[t.session.
ticket,this.url],this.#i.setClusterUrls(t.nodes??[]),this.iceServers=t.iceServers??[],this.#E=t.dataChannels??!1;const e=this.
you!==null,s=e&&t.resumed;if(!s&&e){const o=new l("the session was lost","rejoined");this.#n.fail(o),this.#o.fail(o)}const i=this.#n.
messages;if(this.state="joined",s&&Array.isArray(t.missed)){this.#s.details=t.room;for(const{method:o,params:r}of t.missed)
this.#w(o,r,!0)}else{const o=this.#s.replace(t,!s);this.emit("snapshot",{fresh:!s});for(const[r,c]of o)this.#o.handleEvent(
r,c,this.peers)||this.emit(r,c);this.emit("changed",{})}this.#a=t.seq;for(const o of i)this.#v(o);this.#e.isUnsent&&this.#e.
renew(this);const n=()=>this.#r(4003,"the server is silent");this.#h.start(t.session.pingMs,()=>this.#W(),n,()=>this.rttMs??
0),this.emit("state",{state:"joined",resumed:!!s})}#W(){const t=Date.now();this.call("heartbeat",{t,rttMs:this.rttMs??void 0,
seqSeen:this.#a}).then(({serverTime:e,nodes:s})=>{s&&this.#i.setClusterUrls(s),this.rttMs=Date.now()-t,this.#e.needsIceServers(
this.iceServers,e/1e3)&&this.#e.renew(this)},()=>{})}}
