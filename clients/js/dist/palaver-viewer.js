import{restoreSpeaker as u}from"./palaver-playback.js";const n=new WeakMap,h=new WeakMap,l=i=>i?i.width*i.height:0;function d(i){
const e=n.get(i)?.values();e&&h.get(i)?.([...e].reduce((t,s)=>l(s)>l(t)?s:t,null))}export function watchSize(i,e){h.set(
i,e),d(i)}export function unwatchSize(i){h.delete(i),n.delete(i)}export class Viewer{#e;#t;#i;#o;#n;#s=[];constructor(e){
this.#e=e,this.#r();for(const t of["enterpictureinpicture","leavepictureinpicture"])e.addEventListener(t,()=>this.look())}put(e,t){
t?.demand!==this.#i&&this.#i?.report(this,!1),this.#i=t?.demand;const s=this.#e.srcObject??new MediaStream;e.some(Boolean)&&
(this.#e.srcObject??=s);const r=s.getTracks();for(const o of r)e.includes(o)||s.removeTrack(o);const c=e.flatMap(o=>o&&!r.
includes(o)?[o]:[]),a=c.some(({kind:o})=>o==="audio"),f=a?s.getAudioTracks():[];for(const o of f)s.removeTrack(o);for(const o of[
...c,...f])s.addTrack(o);return a&&u(this.#e),this.look(),c.length>0}look(){this.#r();const e=this.#e,t=e.srcObject instanceof
MediaStream?e.srcObject.getVideoTracks()[0]:void 0;t!==this.#t&&this.#c(),this.#t=t;const s=(this.#o??t!==void 0)&&e.clientWidth>
0||e.ownerDocument.pictureInPictureElement===e;if(this.#i?.report(this,s),!t)return;const r=this.#n?.devicePixelRatio??1;
n.has(t)||n.set(t,new Map),n.get(t)?.set(this,s?{width:e.clientWidth*r,height:e.clientHeight*r}:null),d(t)}end(){for(const e of this.#s)
e.disconnect();this.#i?.report(this,!1),this.#i=void 0,this.#c()}#r(){const e=this.#e.ownerDocument.defaultView??globalThis;
if(e!==this.#n){[this.#n,this.#o]=[e,void 0];for(const t of this.#s)t.disconnect();this.#s=[new e.ResizeObserver(()=>this.
look()),new e.IntersectionObserver(t=>{this.#o=t.at(-1)?.isIntersecting,this.look()})];for(const t of this.#s)t.observe(
this.#e)}}#c(){this.#t&&(n.get(this.#t)?.delete(this),d(this.#t)),this.#t=void 0}}
