import{prepareConnections as l}from"./palaver-call.js";import{Chat as a}from"./palaver-chat.js";import{DEVICES as h,Devices as r}from"./palaver-devices.js";
import{Emitter as c}from"./palaver-emitter.js";import{PalaverError as m}from"./palaver-errors.js";import{WaitingGuests as u}from"./palaver-guests.js";
import{callOf as d}from"./palaver-media.js";import{Sending as w}from"./palaver-sending.js";import{Palaver as f}from"./palaver.js";
export const NOBODY={state:"idle",error:null,problem:null,participants:[],you:null,screens:[],recorded:!1,messages:[],guests:[],
options:{microphone:[],camera:[],speaker:[]}};export class Visit extends c{devices;client;view;chat;guests;#t;#s=null;#i=!1;#n;constructor(e,s=new r,i=new f(
e.url)){super(),this.devices=s,this.client=i,this.#t=e,this.chat=new a(i),this.guests=new u(i),this.view={...NOBODY,options:s.
options},this.chat.on("message",()=>this.#e({messages:this.chat.messages})),this.guests.on("change",t=>this.#e({guests:t})),
this.#n=[s.on("problem",({error:t,missing:n})=>this.#e({problem:t.reason?t:g(n,t)})),s.on("options",t=>this.#e({options:t})),
s.watch(),i.on("youRole",()=>this.#e({})),i.on("state",({state:t,error:n=null})=>{t==="closed"?this.#l(this.#i?null:n):t===
"waiting"?this.#a(n):(t!=="connecting"||this.view.state==="idle")&&this.#r(t)})]}get call(){return this.#s?.call??null}async join(){
const{room:e,token:s,name:i,attributes:t,call:n}=this.#t;setTimeout(l),await this.client.join({room:e,token:s,name:i||void 0,
attributes:t,call:n,wait:!0}).catch(()=>{})}setToken(e){this.#t={...this.#t,token:e},this.client.setToken(e)}#a(e){const s=e?.
reason==="room_locked"?"knocking":"waiting",i=s==="waiting"?e:null;(s!==this.view.state||i?.reason!==this.view.problem?.
reason)&&this.#e({state:s,problem:i})}#r(e){e==="joined"&&!this.#s&&(this.#e({problem:null}),this.#o(h.filter(s=>this.#t[s]!==
!1&&this.devices.wanted.has(s)))),this.#e({state:e})}#o(e){const s=this.makeCall(),i=this.makeSending(s);this.#s={call:s,
sending:i},s.on("problem",({error:t})=>{t.reason==="other_call"?this.#c():this.#e({problem:t})}),s.on("state",({participants:t,
recorded:n})=>{(t!==this.view.participants||n!==this.view.recorded)&&this.#e({...p(t),recorded:n})}),this.emit("call",this.#s),
s.start(),s.state.changed(),i.open(e.filter(t=>this.maySend(t)))}makeCall(){return d(this.client)}makeSending(e){return new w(
e,this.devices)}#c(){const e=h.filter(s=>this.view.you?.on[s]);this.#h(),this.#o(e)}maySend(e){const{role:s="observer",grants:i={}}=this.
client.you??{},t=i.canPublishSources,n=!Array.isArray(t)||t.length===0||t.includes(e);return s!=="observer"&&i.canPublish!==
!1&&!i.hidden&&n}async toggle(e){this.view.problem&&this.#e({problem:null}),await this.#s?.sending.toggle(e)}async leave(){
this.#i=!0,this.#l(null),await this.client.leave()}#h(){if(!this.#s)return;const{devices:e}=this,s=h.filter(i=>this.view.
you?.on[i]);this.#s.sending.end(),this.#s.call.close(),this.#s=null,e.close(),e.open([]).then(()=>{for(const i of s)e.wanted.
add(i);e.emit("change",{})})}#l(e){if(this.view.state!=="closed"){this.#h();for(const s of this.#n)s();this.#e({...NOBODY,
state:"closed",error:e,messages:this.view.messages,options:this.view.options})}}#e(e){this.view={...this.view,...e},this.
emit("view",this.view)}}const g=(o,{message:e,name:s})=>new m(`the browser gives no ${o.join(" and no ")}: ${e||s}`,"no_\
device"),p=o=>({participants:o,you:o.find(({isYou:e})=>e)??null,screens:o.filter(({isYou:e,on:s,tracks:i})=>!e&&s.screen&&
i.screen)});
