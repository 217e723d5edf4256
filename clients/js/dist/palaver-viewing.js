import{restoreSpeaker as f}from"./palaver-speaker.js";const r=new WeakMap,h=new WeakMap,d=s=>s?s.width*s.height:0;function l(s){
const e=r.get(s)?.values();e&&h.get(s)?.([...e].reduce((i,o)=>d(o)>d(i)?o:i,null))}export function told(s,e){h.set(s,e),
l(s)}export function forget(s){h.delete(s),r.delete(s)}export class Viewer{#t;#e;#s=!0;#i=new ResizeObserver(()=>this.look());#n=new IntersectionObserver(
e=>{this.#s=e.at(-1)?.isIntersecting??!0,this.look()});constructor(e){this.#t=e,this.#i.observe(e),this.#n.observe(e);for(const i of[
"enterpictureinpicture","leavepictureinpicture"])e.addEventListener(i,()=>this.look())}put(e){const i=this.#t.srcObject??=
new MediaStream,o=i.getTracks();for(const t of o)e.includes(t)||i.removeTrack(t);const c=e.flatMap(t=>t&&!o.includes(t)?
[t]:[]),n=c.some(({kind:t})=>t==="audio"),a=n?i.getAudioTracks():[];for(const t of a)i.removeTrack(t);for(const t of[...c,
...a])i.addTrack(t);return n&&f(this.#t),this.look(),c.length>0}look(){const{srcObject:e,clientWidth:i,clientHeight:o,ownerDocument:c}=this.#t,
n=e instanceof MediaStream?e.getVideoTracks()[0]:void 0;if(n!==this.#e&&this.#o(),this.#e=n,!n)return;const a=c.defaultView?.
devicePixelRatio??1,t=c!==document,u=i>0&&(this.#s||t)||c.pictureInPictureElement===this.#t;r.has(n)||r.set(n,new Map),r.
get(n)?.set(this,u?{width:i*a,height:o*a}:null),l(n)}end(){this.#i.disconnect(),this.#n.disconnect(),this.#o()}#o(){this.#e&&
(r.get(this.#e)?.delete(this),l(this.#e)),this.#e=void 0}}
