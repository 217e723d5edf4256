import{restoreSpeaker as f}from"./palaver-playback.js";const c=new WeakMap,h=new WeakMap,u=i=>i?i.width*i.height:0;function a(i){
const e=c.get(i)?.values();e&&h.get(i)?.([...e].reduce((s,o)=>u(o)>u(s)?o:s,null))}export function watchSize(i,e){h.set(
i,e),a(i)}export function unwatchSize(i){h.delete(i),c.delete(i)}export class Viewer{#t;#e;#i=!0;#s=new ResizeObserver(()=>this.
look());#n=new IntersectionObserver(e=>{this.#i=e.at(-1)?.isIntersecting??!0,this.look()});constructor(e){this.#t=e,this.#s.
observe(e),this.#n.observe(e);for(const s of["enterpictureinpicture","leavepictureinpicture"])e.addEventListener(s,()=>this.
look())}put(e){const s=this.#t.srcObject??=new MediaStream,o=s.getTracks();for(const t of o)e.includes(t)||s.removeTrack(
t);const r=e.flatMap(t=>t&&!o.includes(t)?[t]:[]),n=r.some(({kind:t})=>t==="audio"),d=n?s.getAudioTracks():[];for(const t of d)
s.removeTrack(t);for(const t of[...r,...d])s.addTrack(t);return n&&f(this.#t),this.look(),r.length>0}look(){const{srcObject:e,
clientWidth:s,clientHeight:o,ownerDocument:r}=this.#t,n=e instanceof MediaStream?e.getVideoTracks()[0]:void 0;if(n!==this.#e&&
this.#o(),this.#e=n,!n)return;const d=r.defaultView?.devicePixelRatio??1,t=r!==document,l=s>0&&(this.#i||t)||r.pictureInPictureElement===
this.#t;c.has(n)||c.set(n,new Map),c.get(n)?.set(this,l?{width:s*d,height:o*d}:null),a(n)}end(){this.#s.disconnect(),this.#n.
disconnect(),this.#o()}#o(){this.#e&&(c.get(this.#e)?.delete(this),a(this.#e)),this.#e=void 0}}
