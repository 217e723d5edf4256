import{deadline as h}from"./palaver-deadline.js";const m=2500,a=1500;export const NETWORK_CHANGED_MS=500,MEDIA_STOPPED_MS=700;
const r=100;export class Heartbeat{#e;#s=t=>{};#i=0;#t=null;start(t,n,M,c){this.stop();let s=Date.now();this.#s=(o=a)=>{
if(s=Date.now(),n(),o<a)this.#t?.();else if(this.#t)return;this.#t=h(Math.max(o,4*c()),()=>this.#t=h(r,M))};const e=()=>Math.
min(Math.max(this.#i,s)+Math.min(m,t),s+t)-Date.now(),i=()=>{this.#e=setTimeout(()=>{e()<=0&&this.#s(),i()},Math.min(Math.
max(e(),0),t))};i()}onMessage(){this.#i=Date.now(),this.#t?.(),this.#t=null}probe(t){this.#s(t)}stop(){clearTimeout(this.#e),
this.#s=()=>{},this.onMessage()}}
