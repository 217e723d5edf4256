export const SOURCES=["microphone","camera","screen","screenAudio"];const b=5e3;export const tracksOf=({tracks:c,more:t=[]},e)=>[
...c[e]?[c[e]]:[],...t.filter(n=>n.source===e).map(({track:n})=>n)];export function initials(c){return c.split(/[\s._-]+/u).
filter(Boolean).slice(0,2).map(e=>[...e][0]?.toLocaleUpperCase()).join("")||"?"}export class CallStateTracker{speakers=[];#e;#s=new Map;#i=new Map;#t=new Map;#c=!1;#n;constructor(t){
this.#e=t,this.#n={participants:[],speakers:[],recorded:!1,audience:0,changed:()=>this.changed()},t.listen({changed:()=>this.
changed(),state:()=>this.changed(),peerLeft:({peer:e})=>{this.#i.delete(e)},activeSpeakers:({peers:e})=>{this.speakers=e}}),
t.on("track",({peer:e,source:n,producer:s,track:i})=>{const r=this.#s.get(e)??new Map;this.#s.set(e,r.set(s??n,{source:n,
producer:s,track:i})),this.changed();for(const o of["mute","unmute"])i.addEventListener(o,()=>this.changed())}),t.on("tr\
ackEnded",({peer:e,source:n,producer:s})=>{const i=this.#s.get(e);i?.delete(s??n),i?.size===0&&this.#s.delete(e),this.#t.
delete(s??""),this.changed()}),t.on("layers",({peer:e,source:n,producer:s,spatial:i,reason:r})=>{r==="line"?this.#r(s??"",
{peer:e,source:n,level:i<0?"none":"small",isReported:!1}):r==="codec"?this.#t.set(s??"",{peer:e,source:n,level:"codec",isReported:!0}):
this.#t.delete(s??""),this.changed()}),t.on("connection",({peer:e,state:n})=>{this.#i.set(e,n),this.changed()})}changed(){
this.#c||(this.#c=!0,queueMicrotask(()=>{this.#c=!1,this.#e.closed||this.#e.emit("state",this.#a())}))}#a(){const t=new Map(
this.#n.participants.map(s=>[s.peer,s])),e=this.participants.map(s=>m(t.get(s.peer),s)),n={...this.#n,participants:e,speakers:[
...this.speakers],recorded:this.recorded,audience:this.audience};return this.#n=m(this.#n,n)}get recorded(){return this.#e.
client.room?.recorded===!0}get audience(){return this.#e.client.room?.audience??0}get participants(){const{you:t,peers:e,
producers:n}=this.#e.client;if(!t)return[];const s=new Map([...e.keys()].map(i=>[i,[]]));for(const i of n.values())s.get(
i.peer)?.push(i);return[this.#d(t),...Array.from(e,([i,r])=>this.#l(r,s.get(i)??[]))]}#r(t,e){const n=this.#t.get(t);if(n)
return void(n.level=e.level);this.#t.set(t,e),setTimeout(()=>{e.isReported=!0,this.changed()},5e3)}#o(t){const{producers:e}=this.#e.
client,n=({producer:s})=>s===null||e.get(s)?.paused===!1;return new Map([...t,...t.filter(n)].map(s=>[s.source,s]))}#d({
peer:t,identity:e,name:n,role:s,attributes:i={}}){const{local:r,kind:o}=this.#e,h=d=>d!==void 0&&!d.muted&&!d.held;return{
id:t,peer:t,identity:e,name:n||e,role:s,attributes:i,isYou:!0,suspended:!1,speaks:this.speakers.includes(t),sends:!0,call:o,
connection:"connected",reduced:{},on:E(d=>h(r.get(d))),tracks:Object.fromEntries([...r].map(([d,{track:p}])=>[d,p]))}}#h(t){
const e=t.filter(({source:s,kind:i})=>s==="camera"&&i==="video"),n=e.filter(({paused:s})=>!s);return(n.length>0?n:e.slice(
-1)).map(({id:s,peer:i,label:r})=>{const[o,h]=[this.#s.get(i)?.get(s)?.track,this.#t.get(s)];return{id:s,label:r??"",track:o,
reduced:h?.isReported?h.level:void 0,demand:this.#e.demandOf(s)}})}#l({peer:t,identity:e,name:n,role:s,attributes:i,suspended:r},o){
const{kind:h}=this.#e,d=[...this.#s.get(t)?.values()??[]],p=this.#o(d),u=Object.fromEntries([...p].map(([a,{track:l}])=>[
a,l])),v=d.filter(a=>p.get(a.source)!==a).map(({source:a,track:l})=>({source:a,track:l})),y=h==="p2p"&&o.length===0,f=E(
a=>y?u[a]?.muted===!1&&u[a].enabled:o.some(l=>l.source===a&&!l.paused)),M=o.some(({label:a})=>a==="p2p")?"p2p":"node";return{
id:t,peer:t,identity:e,name:n||e,role:s,attributes:i,suspended:r,on:f,tracks:u,more:v,isYou:!1,speaks:this.speakers.includes(
t),sends:o.length>0||Object.values(f).includes(!0),call:i.call??(o.length>0?M:h),connection:this.#i.get(h==="p2p"?t:null),
...h==="node"&&{cameras:this.#h(o)},...o.some(({encrypted:a})=>a)&&{encrypted:!0},reduced:Object.fromEntries(SOURCES.flatMap(
a=>{const l=p.get(a)?.producer,g=[...this.#t].find(([k,O])=>O.peer===t&&O.source===a&&(l??k)===k)?.[1];return g?.isReported?
[[a,g.level]]:[]}))}}}const E=c=>Object.fromEntries(SOURCES.map(t=>[t,c(t)]));function m(c,t){if(c===t||!j(c)||!j(t))return t;
const e=Object.entries(t).map(([n,s])=>[n,m(c[n],s)]);return e.length===Object.keys(c).length&&e.every(([n,s])=>c[n]===s)?
c:Array.isArray(t)?t:Object.fromEntries(e)}const j=c=>Array.isArray(c)||typeof c=="object"&&c!==null&&Object.getPrototypeOf(
c)===Object.prototype;
