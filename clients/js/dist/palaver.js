import{Asking as d}from"./palaver-asking.js";import{Credentials as w}from"./palaver-credentials.js";import{Emitter as u}from"./palaver-emitter.js";
import{askWhy as m,ConnectionLost as r,PalaverError as l,PeerRefused as g,RequestRefused as f}from"./palaver-errors.js";
import{CHANGED_MS as p,Heartbeat as k,MEDIA_STOPPED_MS as y}from"./palaver-heartbeat.js";import{openFirst as v}from"./palaver-opening.js";
import{Lossy as S}from"./palaver-lossy.js";import{newId as M,Requests as b}from"./palaver-requests.js";import{Room as j}from"./palaver-room.js";
import{Route as _}from"./palaver-route.js";import{waitOutside as T,WayBack as A}from"./palaver-way-back.js";export{r as ConnectionLost,
u as Emitter,l as PalaverError,g as PeerRefused,f as RequestRefused};const D=1,a=15e3,P=1e4,q=4,E=2e4;export class Palaver extends u{state="\
idle";iceServers=[];rttMs=null;#f;#t=null;#n=new b;#e=new j;#o=new d((t,s)=>this.call("sendMessage",t,s));#M=new S((t,s)=>this.#d(
t,s));#b=!1;#a=0;#w=null;#j="";#i;#m=null;#s=new w;#r=new k;#g=null;#p=()=>{};#_=({type:t})=>{this.#p(),this.#r.look(t===
"online"||t==="offline"?p:void 0)};#W=t=>{"persisted"in t&&t.persisted||(this.#A(),this.#c(new r(1e3,"the page was close\
d")))};#k=null;#T=()=>{};#y=new Promise((t,s)=>this.#T=s);constructor(t,{WebSocket:s}={}){super(),this.#f=s,this.#i=new _(
t),this.#y.catch(()=>{})}get url(){return this.#i.current}get you(){return this.#e.you}get room(){return this.#e.head}get peers(){
return this.#e.peers}get producers(){return this.#e.producers}get leases(){return this.#e.leases}async join({token:t,wait:s=!1,
...e}){await this.#D("join",t,()=>this.#N(e,s))}authenticate(t){return this.#D("authenticate",t,async()=>{const s=await this.#P();
this.#l("open");for(const e of this.#n.messages)this.#v(e);return s})}setToken(t){this.#s.replace(this,t)}async call(t,s={},{
timeoutMs:e=a}={}){const i=Date.now()+e;for(;;){if(this.state==="closed"||this.state==="idle"){const n=this.#k?`the sess\
ion has ended: ${this.#k.message}`:"not in a room";throw new l(`${t}: ${n}`,"wrong_state")}try{return await this.#u(t,s,
i-Date.now(),["joined","open"].includes(this.state),n=>(this.#e.replied(t,s,n),t==="refreshToken"&&this.#s.keep(n.token??
s.token),n.iceServers&&(this.iceServers=n.iceServers),this.emit("changed",{}),n))}catch(n){const o=n instanceof f?n.waitMs:
null;if(o===null||Date.now()+o>i)throw n;await this.#S(o)}}}async say(t,{topic:s="chat",...e}={}){const i={topic:s,data:t,
...e,id:M()};return e.lossy&&!e.keep&&this.#e.takesMessage(e.to)&&this.#M.send(i)?i.id:(await this.call("sendMessage",i)).
id}carryLossy(t){this.#b&&this.#M.open(t)}checkSocket(){this.#r.look(y)}async ask(t,s,e=null,{timeoutMs:i=P}={}){return this.#o.
ask(this.peers.get(t),s,e,i)}answer(t,s){return this.#o.methods.set(t,s),()=>{this.#o.methods.delete(t)}}async leave(){this.
state==="joined"?await this.call("leave",{},{timeoutMs:2e3}).catch(()=>{}):this.#A(),this.#c(new r(1e3,"you left"))}#A(){
this.#m&&this.state!=="closed"&&this.#u("leave",{},a,!0,()=>{}).catch(()=>{})}#u(t,s,e,i,n){const{message:o,reply:h}=this.#n.
make(t,s,e,n);return i&&this.#v(o),h}#v(t){this.#t?.readyState===D&&this.#t.send(t.text)}async#S(t){let s;const e=new Promise(
i=>s=setTimeout(i,t));await Promise.race([e,this.#y]).finally(()=>clearTimeout(s))}async#D(t,s,e){if(!(this.state==="idl\
e"||this.state==="open"&&t==="join"))throw new l(`${t} may be called once`,"wrong_state");if(!this.#f&&!globalThis.WebSocket)
throw new l("no WebSocket here: take Node 22, or give a class, new Palaver(url, { WebSocket })","unsupported");this.#s.begin(
s),this.#C("addEventListener"),this.#l("connecting");try{return await Promise.race([e(),this.#y])}catch(n){throw this.#c(
n),n}}async#P(){return await this.#q(),this.#u("auth",{token:await this.#s.token()},a,!0,t=>t)}async#N({room:t,...s},e){
let i=Date.now()+a;for(let n=0;;)try{await this.#q(),this.#m??={...s,room:t??String((await this.#P()).grants.room)},await this.#E();
return}catch(o){const h=o instanceof f&&o.reason==="unavailable"?o.waitMs:null,c=e?T(o):null;if(h!==null&&Date.now()+h<i)
this.#t&&this.#h(this.#t,1e3),await this.#S(h);else if(n<q&&this.#i.sent(o))n++,this.#i.next();else if(c!==null)this.#t&&
!o.reason.startsWith("room_")&&this.#h(this.#t,1e3),this.#l("waiting",{error:o}),await this.#S(c),[i,n]=[Date.now()+a,0];else
throw o}}async#q(){this.#t||await this.#L(t=>v([this.url].values(),t,this.#f)).catch(async t=>{throw this.state!=="close\
d"&&t.code===1006?await m(t,this.url):t})}async#E(){const t=this.#w,s=this.room?.call,e=await this.#s.token(this.state===
"waiting"?E:0),i={...this.#m,...s&&{call:s},token:e},n=o=>this.#t?this.#u("join",o,a,!0,h=>this.#x(h)):Promise.reject(new r(
1006));if(t){const o={ticket:t,lastSeq:this.#a,epoch:this.room?.epoch};try{return await n({...i,resume:o,producers:void 0,
offer:void 0})}catch(h){if(!(h instanceof f)||h.retry!=="never")throw h;this.url===this.#j&&(this.#w=null)}}return n(i)}async#L(t){
this.#g=new AbortController;const{url:s,socket:e}=await t(this.#g);if(this.state==="closed")throw e.close(1e3),new r(1e3,
"you left");this.#i.current=s,this.#t=e,e.onmessage=({data:i})=>this.#R(e,i),e.onclose=({code:i,reason:n})=>this.#h(e,i,
n)}#h(t,s,e=""){if(t!==this.#t)return;this.#t=null,this.#r.stop(),t.close(s>=4e3?s:1e3);const i=new r(s,e);if(s===4501&&
this.state!=="joined"&&Object.assign(i,{reason:"timeout",final:!1}),this.#n.fail(i,n=>["auth","join","heartbeat"].includes(
n)),this.state==="open"||this.state==="joined"&&i.final)this.#c(i);else{if(this.state!=="joined")return;this.#O(i)}}async#O(t){
let s=t;const e=new A(t,this.#i,i=>this.#l("reconnecting",i));for(this.#p=()=>e.wake();;)try{await this.#L(i=>e.open(s,i,
this.#f)),await this.#E();return}catch(i){if(s=i,this.#i.sent(i),this.state==="closed")return;const n=i.reason==="limit";
if(i.final||i.retry==="never"&&!this.#i.refused(n))return this.#c(i);const o=this.#t;o&&this.#h(o,1e3)}}#c(t){if(this.state===
"closed")return;this.#k=t,this.#C("removeEventListener"),this.#l("closed",{error:t}),this.#T(t),this.#p(),this.#g?.abort(),
this.#r.stop();const s=this.#t;this.#t=null,s?.close(1e3),this.#n.fail(t),this.#o.fail(t),this.#s.release()}#C(t){for(const s of[
"online","offline","pageshow"])globalThis[t]?.(s,this.#_);globalThis.document?.[t]("visibilitychange",this.#_),globalThis[t]?.(
"pagehide",this.#W)}#l(t,s={}){this.state=t,this.emit("state",{state:t,...s})}#R(t,s){if(t===this.#t){this.#r.heard();try{
const e=JSON.parse(s);for(const i of Array.isArray(e)?e:[e]){if(t!==this.#t)return;i.method!==void 0?this.#d(i.method,i.
params??{}):this.#n.settle(i)}}catch(e){console.error("not a message of this protocol",e),this.#h(t,1002,"not a message \
of this protocol")}}}#d(t,s,e=!1){if(s.seq!==void 0){if(!e&&(s.prev!==this.#a||s.epoch!==this.room?.epoch)){this.#t&&this.#h(
this.#t,4010,"an event is missing");return}this.#a=s.seq}if(t==="peerLeft")for(const{id:i,peer:n}of[...this.producers.values()])
n===s.peer&&this.#d("producerClosed",{id:i,peer:n,reason:s.reason});t==="youToken"&&this.#s.aged(this,s.token),!(!this.#e.
apply(t,s)||this.#o.hears(t,s,this.peers))&&(this.emit(t,s),this.emit("changed",{}))}#x(t){[this.#w,this.#j]=[t.session.
ticket,this.url],this.#i.know(t.nodes??[]),this.iceServers=t.iceServers??[],this.#b=t.dataChannels??!1;const s=this.you!==
null,e=s&&t.resumed;if(!e&&s){const o=new l("the session was lost","rejoined");this.#n.fail(o),this.#o.fail(o)}const i=this.#n.
messages;if(this.state="joined",e&&Array.isArray(t.missed)){this.#e.head=t.room;for(const{method:o,params:h}of t.missed)
this.#d(o,h,!0)}else{const o=this.#e.replace(t,!e);this.emit("snapshot",{fresh:!e});for(const[h,c]of o)this.#o.hears(h,c,
this.peers)||this.emit(h,c);this.emit("changed",{})}this.#a=t.seq;for(const o of i)this.#v(o);this.#s.isUnsent&&this.#s.
renew(this);const n=()=>this.#t&&this.#h(this.#t,4003,"the server is silent");this.#r.start(t.session.pingMs,()=>this.#F(),
n,()=>this.rttMs??0),this.emit("state",{state:"joined",resumed:!!e})}#F(){const t=Date.now();this.call("heartbeat",{t,rttMs:this.
rttMs??void 0,seqSeen:this.#a}).then(({serverTime:s,nodes:e})=>{e&&this.#i.know(e),this.rttMs=Date.now()-t,this.#s.aging(
this.iceServers,s/1e3)&&this.#s.renew(this)},()=>{})}}
