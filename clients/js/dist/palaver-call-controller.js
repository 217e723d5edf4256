import{prepareConnections as h}from"./palaver-call.js";import{Chat as r}from"./palaver-chat.js";import{DevicePublisher as c}from"./palaver-device-publisher.js";
import{DEVICES as a,Devices as u}from"./palaver-devices.js";import{Emitter as m}from"./palaver-emitter.js";import{PalaverError as p}from"./palaver-errors.js";
import{WaitingGuests as d}from"./palaver-guests.js";import{callOf as w}from"./palaver-media.js";import{Palaver as f}from"./palaver.js";
export const INITIAL_VIEW={state:"idle",error:null,problem:null,participants:[],you:null,screens:[],recorded:!1,audience:0,
messages:[],guests:[],options:{microphone:[],camera:[],speaker:[]}};export class CallController extends m{devices;client;view;chat;guests;#s;#t=null;#i=!1;#n;constructor(e,t=new u,i=new f(
e.url)){super(),this.devices=t,this.client=i,this.#s=e,this.chat=new r(i),this.guests=new d(i),this.view={...INITIAL_VIEW,
options:t.options},this.chat.on("message",()=>this.#e({messages:this.chat.messages})),this.guests.on("change",s=>this.#e(
{guests:s})),this.#n=[t.on("problem",({error:s,missing:n})=>this.#e({problem:s.reason?s:v(n,s)})),t.on("options",s=>this.#e(
{options:s})),t.watch(),i.on("youRole",()=>this.#e({})),i.on("state",({state:s,error:n=null})=>{s==="closed"?this.#h(this.#i?
null:n):s==="waiting"?this.#r(n):(s!=="connecting"||this.view.state==="idle")&&this.#c(s)})]}get call(){return this.#t?.
call??null}get#o(){return a.filter(e=>this.view.you?.on[e])}async join(){const{room:e,token:t,name:i,attributes:s,call:n}=this.#s;
setTimeout(h),await this.client.join({room:e,token:t,name:i||void 0,attributes:s,call:n,wait:!0}).catch(()=>{})}setToken(e){
this.#s={...this.#s,token:e},this.client.setToken(e)}#r(e){const t=e?.reason==="room_locked"?"knocking":"waiting",i=t===
"waiting"?e:null;(t!==this.view.state||i?.reason!==this.view.problem?.reason)&&this.#e({state:t,problem:i})}#c(e){e==="j\
oined"&&!this.#t&&(this.#e({problem:null}),this.#l(a.filter(t=>this.#s[t]!==!1&&this.devices.wanted.has(t)))),this.#e({state:e})}#l(e){
const t=this.makeCall(),i=this.makePublisher(t);this.#t={call:t,publisher:i},t.on("problem",({error:s})=>{s.reason==="ot\
her_call"?this.#u():this.#e({problem:s})}),t.on("state",({participants:s,recorded:n,audience:l})=>{s===this.view.participants&&
n===this.view.recorded&&l===this.view.audience||this.#e({...g(s),recorded:n,audience:l})}),this.emit("call",this.#t),t.start(),
t.state.changed(),i.open(e.filter(s=>this.maySend(s)))}makeCall(){return w(this.client)}makePublisher(e){return new c(e,
this.devices)}#u(){const e=this.#o;this.#a(),this.#l(e)}maySend(e){const{role:t="observer",grants:i={}}=this.client.you??
{},s=i.canPublishSources,n=!Array.isArray(s)||s.length===0||s.includes(e);return t!=="observer"&&i.canPublish!==!1&&!i.hidden&&
n}async toggle(e){this.view.problem&&this.#e({problem:null}),await this.#t?.publisher.toggle(e)}async leave(){this.#i=!0,
this.#h(null),await this.client.leave()}#a(){if(!this.#t)return;const{devices:e}=this,t=this.#o;this.#t.publisher.end(),
this.#t.call.close(),this.#t=null,e.close(),e.open([]).then(()=>{for(const i of t)e.wanted.add(i);e.emit("change",{})})}#h(e){
if(this.view.state!=="closed"){this.#a();for(const t of this.#n)t();this.#e({...INITIAL_VIEW,state:"closed",error:e,messages:this.
view.messages,options:this.view.options})}}#e(e){this.view={...this.view,...e},this.emit("view",this.view)}}const v=(o,{
message:e,name:t})=>new p(`the browser gives no ${o.join(" and no ")}: ${e||t}`,"no_device"),g=o=>({participants:o,you:o.
find(({isYou:e})=>e)??null,screens:o.filter(({isYou:e,on:t,tracks:i})=>!e&&t.screen&&i.screen)});
