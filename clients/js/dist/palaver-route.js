import{toWellFormed as h}from"./palaver-text.js";const u=128,n=(e,t)=>e.filter(s=>(t.startsWith("wss:")?/^wss:\/\//:/^wss?:\/\//).
test(s));export function alternatives(e,t){return n(e.split(" "),t)}export function withRoomHint(e,t){return typeof t!="\
string"||!t||t.length>u||/[?&]room=|#/.test(e)?e:`${e}${e.includes("?")?"&":"?"}room=${encodeURIComponent(h(t))}`}export class Route{home;current;untried=[];#t;#e;constructor(t){
this.home=this.current=t.replace(/^\w+:/,s=>s.toLowerCase().replace("http","ws")),this.#t=this.#e=[this.home]}setClusterUrls(t){
this.#e=[this.current,...n(t,this.home)]}lost({code:t,message:s}){const i=t===4001?alternatives(s,this.home):[],r=i.length?
[...i,this.home,this.current]:[this.current,this.home];this.#t=[...new Set([...r,...this.#e])],this.untried=[]}sent(t){return t.
code!==4001||!alternatives(t.message,this.home).length?!1:(this.lost(t),!0)}next(){return this.untried.length||(this.untried=
[...this.#t]),this.current=this.untried.shift()??this.home,this.current}refused(t=!1){const s=!t&&this.#e.includes(this.
current)?[this.current,...this.#e]:[this.current],i=this.#t.filter(r=>!s.includes(r));return!this.#t.includes(this.current)||
!i.length?!1:(this.#t=i,this.untried=this.untried.filter(r=>!s.includes(r)),!0)}}
