import{Emitter as g}from"./palaver-emitter.js";import{newId as u}from"./palaver-requests.js";const h="chat",y=1e3;export const LINK=/(https?:\/\/[^\s<>"]*[^\s<>".,;:!?)\]}'])/;
export class Chat extends g{messages=[];#s;constructor(s){super(),this.#s=s,s.on("message",({topic:t,id:e,from:o,identity:i,
data:a,at:n,name:c})=>{t===h&&this.#t(e,o,i,a,n,c)})}async say(s){const t=u(),{at:e}=await this.#s.call("sendMessage",{topic:h,
data:s,keep:!0,id:t}),{peer:o="",identity:i=""}=this.#s.you??{};this.#t(t,o,i,s,e)}#t(s,t,e,o,i,a=""){const{you:n,peers:c}=this.#s,
r=t===n?.peer||e===n?.identity,p=(r?n?.name:c.get(t)?.name||a)||e,m={id:s,identity:e,name:p,text:typeof o=="string"?o:JSON.
stringify(o),at:i,isYou:r};this.messages=[...this.messages,m].slice(-y),this.emit("message",m)}}
