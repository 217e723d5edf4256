const h=(r,t)=>r.filter(s=>(t.startsWith("wss:")?/^wss:\/\//:/^wss?:\/\//).test(s));export function alternatives(r,t){return h(
r.split(" "),t)}export class Route{home;current;untried=[];#t;#s;constructor(t){this.home=this.current=t.replace(/^\w+:/,
s=>s.toLowerCase().replace("http","ws")),this.#t=this.#s=[this.home]}setClusterUrls(t){this.#s=[this.current,...h(t,this.
home)]}lost({code:t,message:s}){const e=t===4001?alternatives(s,this.home):[],i=e.length?[...e,this.home,this.current]:[
this.current,this.home];this.#t=[...new Set([...i,...this.#s])],this.untried=[]}sent(t){return t.code!==4001||!alternatives(
t.message,this.home).length?!1:(this.lost(t),!0)}next(){return this.untried.length||(this.untried=[...this.#t]),this.current=
this.untried.shift()??this.home,this.current}refused(t=!1){const s=!t&&this.#s.includes(this.current)?[this.current,...this.#s]:
[this.current],e=this.#t.filter(i=>!s.includes(i));return!this.#t.includes(this.current)||!e.length?!1:(this.#t=e,this.untried=
this.untried.filter(i=>!s.includes(i)),!0)}}
