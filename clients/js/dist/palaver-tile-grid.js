import{make as m,reconcile as g}from"./palaver-dom.js";import{PalaverTile as f}from"./palaver-tile.js";const d=180,u=5,M=4;
export class TileGrid{element=m("div","tiles");#e=new WeakMap;#n=0;#t=0;constructor(){new ResizeObserver(()=>requestAnimationFrame(
()=>this.#s())).observe(this.element)}draw(s,n){const r=(t,e)=>t.map(o=>({who:o,isScreen:e,id:`${e?"screen":"camera"} ${o.
id}`})),i=[];g(this.element,[...r(n,!0),...r(s,!1)],({isScreen:t})=>{const e=new f;return e.toggleAttribute("screen",t),
t?this.element.scrollTo(0,0):e.style.order=String(this.#n++),e},(t,{who:e,isScreen:o})=>{e.speaks&&!t.who?.speaks&&!e.isYou&&
!o&&i.push(t),t.who!==e&&(t.who=e)}),this.element.classList.toggle("many",s.length>=M),this.element.classList.toggle("pr\
esenting",n.length>0),s.length!==this.#t&&(this.#t=s.length,this.#s());for(const t of i)this.#i(t)}#s(){const{clientWidth:s,
style:n}=this.element,r=Math.max(2,Math.floor(s/d)),i=Math.min(Math.ceil(Math.sqrt(this.#t))||1,r,u);n.setProperty("--co\
lumns",String(i)),n.setProperty("--rows",String(Math.min(Math.ceil(this.#t/i),i)))}#i(s){this.#e.set(s,performance.now());
const n=this.element.getBoundingClientRect(),r=t=>{const{x:e,y:o,width:c,height:a}=t.getBoundingClientRect(),[h,l]=[e+c/
2,o+a/2];return h>=n.left&&h<=n.right&&l>=n.top&&l<=n.bottom};if(r(s))return;const[i]=[...this.element.children].filter(
t=>!t.hasAttribute("screen")&&!t.who?.isYou&&!t.who?.speaks&&r(t)).sort((t,e)=>(this.#e.get(t)??0)-(this.#e.get(e)??0));
i&&([s.style.order,i.style.order]=[i.style.order,s.style.order])}}
