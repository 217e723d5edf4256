import{deadline as g}from"./palaver-deadline.js";import{PalaverError as c,RequestRefused as f}from"./palaver-errors.js";
import{toJson as w}from"./palaver-text.js";export const newId=()=>[...crypto.getRandomValues(new Uint8Array(12))].map(a=>a.
toString(16).padStart(2,"0")).join("");export class PendingRequests{#e=new Map;#s=0;get messages(){return[...this.#e.values()].
map(({message:e})=>e)}create(e,t,s,r){const o=++this.#s,i={id:o,method:e,text:w({jsonrpc:"2.0",id:o,method:e,params:t})},
l=new Promise((m,n)=>{const p=g(s,()=>{this.#e.delete(o),n(new c(`${e}: no answer in ${s/1e3} s`,"timeout"))}),u=d=>{try{
m(r(d))}catch(h){n(new c(`${e}: the answer breaks the protocol: ${h}`,"protocol_error"))}};this.#e.set(o,{message:i,cancelTimeout:p,
reject:n,resolve:u})});return{message:i,reply:l}}settle({id:e,result:t,error:s}){const r=this.#t(e);s?r?.reject(new f(r.
message.method,s)):r?.resolve(t)}fail(e,t=()=>!0){for(const{id:s,method:r}of this.messages)t(r)&&this.#t(s)?.reject(e)}#t(e){
const t=this.#e.get(e);return this.#e.delete(e),t?.cancelTimeout(),t}}
