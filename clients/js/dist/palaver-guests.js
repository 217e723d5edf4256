import{Emitter as e}from"./palaver-emitter.js";const h=15e3;export class WaitingGuests extends e{list=[];#h;#s=new Map;#i=new Set;constructor(s){
super(),this.#h=s,s.on("peerKnocking",({identity:t,name:i})=>this.#o({identity:t,name:i||t})),s.on("peerJoined",({identity:t})=>this.#t(
t)),s.on("state",({state:t})=>t==="closed"&&this.#r())}async admit(s){await this.#h.call("admit",{identity:s}),this.#t(s)}dismiss(s){
this.#i.add(s),this.#t(s)}recall(){this.#i.clear()}#o(s){const{identity:t}=s;if(this.#i.has(t))return;const i=!this.#s.has(
t);clearTimeout(this.#s.get(t)),this.#s.set(t,setTimeout(()=>this.#t(t),h)),i&&(this.#e([...this.list,s]),this.emit("kno\
ck",s))}#t(s){clearTimeout(this.#s.get(s)),this.#s.delete(s)&&this.#e(this.list.filter(t=>t.identity!==s))}#r(){for(const s of this.#s.
values())clearTimeout(s);this.#s.clear(),this.#e([])}#e(s){this.list=s,this.emit("change",s)}}
