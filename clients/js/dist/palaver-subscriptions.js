const N=32,p=48,T=7;export const MAX_PER_KIND=112;const C=9,R=32,M=16,O=500,m=3e3;export class VideoDemand{hasTile=!1;isPending=!0;#t=new Set;#e;#s;constructor(t){
this.#e=t,this.#n(500)}get isVisible(){return this.#t.size>0}report(t,n){this.hasTile&&n===this.#t.has(t)||(this.hasTile=
!0,n?this.#t.add(t):this.#t.delete(t),this.#n(3e3),this.#e())}#n(t){clearTimeout(this.#s),this.isPending=!0,this.#s=setTimeout(
()=>{this.isPending=!1,this.#e()},t)}}export class SubscriptionSelector{onChange;policy="all";isOverLimit=!1;#t=new Map;#e=new Map;#s=0;constructor(t){
this.onChange=t}demandOf(t){const n=this.#t.get(t)??new VideoDemand(this.onChange);return this.#t.set(t,n),n}recordSpeakers(t){
this.#s++;for(const n of t)this.#e.set(n,this.#s)}forgetProducer(t){this.#t.delete(t)}forgetPeer(t){this.#e.delete(t)}select(t,n){
if(this.policy==="all")return t;const[l,h]=[g(t,"audio"),g(t,"video")],_=(o,s)=>o.map(e=>({producer:e,rank:s(e,n.has(e.id)),
bonus:n.has(e.id)?.5:0})).filter(({rank:e})=>e>0).sort((e,i)=>i.rank+i.bonus-e.rank-e.bonus),u=_(l,({peer:o,source:s,paused:e},i)=>e?
Number(i||this.policy==="auto"||l.length<=32):2+(s==="microphone"?this.#e.get(o)??0:this.#s+1)),f=_(h,({id:o,source:s},e)=>{
if(s!=="camera")return 4;const{isVisible:i,hasTile:S,isPending:d}=this.demandOf(o);return i?3:(h.length<=9?!S||d:this.policy===
"auto"&&!S&&!d)?2:Number(e&&d)});return this.isOverLimit=(f[112]?.rank??0)>1,[...u.slice(0,16),...f.slice(0,112),...u.slice(
16,112)].map(({producer:o})=>o)}}const g=(c,t)=>c.filter(({kind:n})=>n===t);export function nextBatch(c,t,n){const l=new Map;
for(const{peer:s}of n)l.set(s,(l.get(s)??0)+1);const h=t.map(({producers:s,sections:e})=>({producers:[...s],sections:e})),
_=({peer:s,kind:e})=>{const i=h.filter(({producers:r,sections:a})=>{const[A,E]=[g(r,e).length,g(a,e).length];return r.length<
32&&(A<E||A+a.length-E<48)}),S=({producers:r})=>[...new Set([s,...r.map(a=>a.peer)])].reduce((a,A)=>a+(l.get(A)??0),0),d=i.
find(({producers:r})=>r.some(a=>a.peer===s))??i.find(r=>r.producers.length===0||S(r)<=32)??(h.length<7?void 0:i[0]);return d?
h.indexOf(d):h.length},u=_(c[0]),f=h[u]??={producers:[],sections:[]},o=c.filter(s=>_(s)===u&&f.producers.push(s));return{
index:u,batch:o}}
