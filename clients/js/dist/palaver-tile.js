var l;import{onGesture as v}from"./palaver-gesture.js";import{adopt as f,make as i,sheet as w}from"./palaver-look.js";import{
playThroughSpeaker as b}from"./palaver-speaker.js";import{initials as g,tracksOf as c}from"./palaver-state.js";import{Viewer as y}from"./palaver-viewing.js";
export const ElementBase=globalThis.HTMLElement??class{};const k={muted:"muted",small:"weak line",none:"no picture: weak\
 line",codec:"your browser cannot play this video"},x=w(`
:where(palaver-tile) { position: relative; display: block; overflow: hidden; aspect-ratio: 16 / 9; color: var(--palaver-\
text, #fff);
  border-radius: var(--palaver-radius, 0.5rem); font: 1rem system-ui, sans-serif;
  background: var(--palaver-tile, color-mix(in srgb, var(--palaver-text, #fff) 14%, var(--palaver-background, #12181f)))\
 }
:where(palaver-tile[part~=speaking]) { outline: 3px solid var(--palaver-accent, #3fb27f) }
:where(palaver-tile[part~=away]) { opacity: 0.5 }
:where(palaver-tile > video) { position: absolute; inset: 0; width: 100%; height: 100%; object-fit: cover }
:where(palaver-tile[part~=screen] > video) { object-fit: contain }
:where(palaver-tile[part~=you] > video) { transform: scaleX(-1) }
:where(palaver-tile:not([part~=camera], [part~=screen]) > video) { visibility: hidden }
:where(palaver-tile > [part=face]) { position: absolute; inset: 0; margin: auto; height: min(6rem, 50%); aspect-ratio: 1\
; display: grid;
  place-content: center; border-radius: 50%; font-size: 1.6rem; background: color-mix(in srgb, currentColor 14%, transpa\
rent) }
:where(palaver-tile > [part=face]:empty) { display: none }
:where(palaver-tile > [part=plate]) { position: absolute; left: 0.4rem; bottom: 0.4rem; max-width: calc(100% - 0.8rem);
  display: flex; gap: 0.4rem; padding: 0.15rem 0.5rem; border-radius: 0.3rem; background: #000a; color: #fff; font-size:\
 0.875rem;
  box-sizing: border-box }
:where(palaver-tile [part=name]) { display: block; overflow: hidden; text-overflow: ellipsis; white-space: nowrap }
:where(palaver-tile :is([part=muted], [part=line])) { opacity: 0.7 }
:where(palaver-tile [hidden]) { display: none }
`);export function upgradeProperty(a,e){const t=Object.getOwnPropertyDescriptor(a,e);t&&Reflect.deleteProperty(a,e)&&(a[e]=
t.value)}export class PalaverTile extends ElementBase{static words=k;#e=null;#t;#a;#r=!1;#s;#o;get who(){return this.#e}set who(e){
this.#e=e,this.#l()}connectedCallback(){f(this,x),upgradeProperty(this,"who"),this.#l(),this.#n()}disconnectedCallback(){
this.#c(),this.#a?.end(),this.#o?.(),this.#a=this.#o=void 0}#l(){const e=this.#e;if(!e||!this.isConnected)return;const{words:t}=this.
constructor,r=this.hasAttribute("screen"),s=this.#t??=this.#d();this.#i("face").textContent=r?"":g(e.name),Object.assign(
this.#i("name"),{textContent:e.name,title:e.name}),this.#i("muted").hidden=r||e.on.microphone;const o=e.reduced?.[r?"scr\
een":"camera"];Object.assign(this.#i("line"),{hidden:!o,textContent:o?t[o]:""});const{camera:n,screen:p}=e.tracks;s.muted=
e.isYou||this.#r;const d={tile:!0,screen:r,you:e.isYou&&!r,speaking:e.speaks&&!r,muted:!e.on.microphone,camera:e.on.camera&&
n!==void 0,away:e.suspended};for(const[u,m]of Object.entries(d))this.part.toggle(u,m);const h=r?[p,...c(e,"screenAudio")]:
[n,...c(e,"microphone")];this.#o??=b(s),(this.#a??=new y(s)).put(h)&&this.#n()}#i(e){return this.querySelector(`[part=${e}\
]`)}#d(){const e=i("video","video");Object.assign(e,{autoplay:!0,playsInline:!0});const t=i("span","name");return t.dir=
"auto",this.prepend(i("span","face"),e,i("span","plate","",t,i("span","muted",l.words.muted),i("span","line"))),e}async#n(){
const e=this.#t;try{await e?.play(),this.#r||this.#c()}catch(t){if(t.name!=="NotAllowedError"||this.#r||!this.isConnected)
return;this.#p(!0),this.#s??=v(()=>{this.#p(!1),this.#n()}),await e?.play().catch(()=>{})}}#c(){this.#s?.(),this.#s=void 0}#p(e){
this.#r=e,this.#t&&(this.#t.muted=e||this.#e?.isYou===!0)}}l=PalaverTile,globalThis.customElements?.get("palaver-tile")??
globalThis.customElements?.define("palaver-tile",PalaverTile);
