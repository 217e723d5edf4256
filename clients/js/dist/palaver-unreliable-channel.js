import{toJson as o}from"./palaver-text.js";const r="lossy",a=16*1024,c=64*1024;export class UnreliableChannel{onEvent;#e;constructor(e){
this.onEvent=e}open(e){this.#e=e.createDataChannel(r,{ordered:!1,maxRetransmits:0}),this.#e.onmessage=({data:n})=>{const{
method:t,params:s}=JSON.parse(n);this.onEvent(t,s)}}send(e){const n=this.#e;if(n?.readyState!=="open")return!1;const t=o(
{jsonrpc:"2.0",method:"sendMessage",params:e});return t.length>a?!1:(n.bufferedAmount<=c&&n.send(t),!0)}}
