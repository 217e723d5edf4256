var n;import{initials as m,tracksOf as l}from"./palaver-call-state.js";import{adopt as v,defineElement as f,ElementBase as w,
make as r,styleSheet as b,upgradeProperty as y}from"./palaver-dom.js";import{onGesture as g,playThroughSpeaker as k}from"./palaver-playback.js";
import{Viewer as x}from"./palaver-viewer.js";const C={muted:"muted",small:"weak line",none:"no picture: weak line",codec:"\
your browser cannot play this video"},S=b(`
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
`);export class PalaverTile extends w{static words=C;#e=null;#t;#a;#i=!1;#s;#o;get who(){return this.#e}set who(e){this.#e=
e,this.#l()}connectedCallback(){v(this,S),y(this,"who"),this.#l(),this.#n()}disconnectedCallback(){this.#c(),this.#a?.end(),
this.#o?.(),this.#a=this.#o=void 0}#l(){const e=this.#e;if(!e||!this.isConnected)return;const{words:i}=this.constructor,
t=this.hasAttribute("screen"),a=this.#t??=this.#d();this.#r("face").textContent=t?"":m(e.name),Object.assign(this.#r("na\
me"),{textContent:e.name,title:e.name}),this.#r("muted").hidden=t||e.on.microphone;const s=e.reduced?.[t?"screen":"camer\
a"];Object.assign(this.#r("line"),{hidden:!s,textContent:s?i[s]:""});const{camera:o,screen:c}=e.tracks;a.muted=e.isYou||
this.#i;const p={tile:!0,screen:t,you:e.isYou&&!t,speaking:e.speaks&&!t,muted:!e.on.microphone,camera:e.on.camera&&o!==void 0,
away:e.suspended};for(const[h,u]of Object.entries(p))this.part.toggle(h,u);const d=t?[c,...l(e,"screenAudio")]:[o,...l(e,
"microphone")];this.#o??=k(a),(this.#a??=new x(a)).put(d)&&this.#n()}#r(e){return this.querySelector(`[part=${e}]`)}#d(){
const e=r("video","video");Object.assign(e,{autoplay:!0,playsInline:!0});const i=r("span","name");return i.dir="auto",this.
prepend(r("span","face"),e,r("span","plate","",i,r("span","muted",n.words.muted),r("span","line"))),e}async#n(){const e=this.#t;
try{await e?.play(),this.#i||this.#c()}catch(i){if(i.name!=="NotAllowedError"||this.#i||!this.isConnected)return;this.#p(
!0),this.#s??=g(()=>{this.#p(!1),this.#n()}),await e?.play().catch(()=>{})}}#c(){this.#s?.(),this.#s=void 0}#p(e){this.#i=
e,this.#t&&(this.#t.muted=e||this.#e?.isYou===!0)}}n=PalaverTile,f("palaver-tile",PalaverTile);
