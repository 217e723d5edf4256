var c;import{initials as v,tracksOf as d}from"./palaver-call-state.js";import{adopt as f,defineElement as w,ElementBase as y,
make as a,styleSheet as b,upgradeProperty as g}from"./palaver-dom.js";import{EarlyAudio as k}from"./palaver-early-audio.js";
import{onGesture as x,playThroughSpeaker as C}from"./palaver-playback.js";import{Viewer as S}from"./palaver-viewer.js";const j={
muted:"muted",small:"weak line",none:"no picture: weak line",codec:"your browser cannot play this video",encrypted:"end-\
to-end encrypted: cannot be played here"},A=b(`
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
:where(palaver-tile[hidden], palaver-tile [hidden]) { display: none }
`);export class PalaverTile extends y{static words=j;#t=null;#e;#i;#c;#r=!1;#s;#o;get who(){return this.#t}set who(e){this.#t=
e,this.#d()}connectedCallback(){f(this,A),g(this,"who"),this.#d(),this.#e?.srcObject&&this.#n()}disconnectedCallback(){this.#l(),
this.#i?.end(),this.#c?.end(),this.#o?.(),this.#i=this.#o=void 0}#d(){const e=this.#t;if(!e||!this.isConnected)return;const{
words:r}=this.constructor,t=this.hasAttribute("screen"),i=this.#e??=this.#h();this.#a("face").textContent=t?"":v(e.name),
Object.assign(this.#a("name"),{textContent:e.name,title:e.name}),this.#a("muted").hidden=t||e.on.microphone;const s=e.encrypted?
"encrypted":e.reduced?.[t?"screen":"camera"];Object.assign(this.#a("line"),{hidden:!s,textContent:s?r[s]:""});const o=t?
void 0:e.cameras?.at(-1),[n,l]=[o?o.track:e.tracks.camera,e.tracks.screen];i.muted=e.isYou||this.#r;const p={tile:!0,screen:t,
you:e.isYou&&!t,speaking:e.speaks&&!t,muted:!e.on.microphone,camera:e.on.camera&&n!==void 0,away:e.suspended};for(const[
u,m]of Object.entries(p))this.part.toggle(u,m);const h=t?[l,...d(e,"screenAudio")]:[n,...d(e,"microphone")];this.#o??=C(
i),(this.#i??=new S(i)).put(h,o)&&this.#n(),(this.#c??=new k(i)).update()}#a(e){return this.querySelector(`[part=${e}]`)}#h(){
const e=a("video","video");Object.assign(e,{autoplay:!0,playsInline:!0});const r=a("span","name");return r.dir="auto",this.
prepend(a("span","face"),e,a("span","plate","",r,a("span","muted",c.words.muted),a("span","line"))),e}async#n(){const e=this.#e;
try{await e?.play(),this.#r||this.#l()}catch(r){if(r.name!=="NotAllowedError"||this.#r||!this.isConnected)return;this.#p(
!0),this.#s??=x(()=>{this.#p(!1),this.#n()}),await e?.play().catch(()=>{})}}#l(){this.#s?.(),this.#s=void 0}#p(e){this.#r=
e,this.#e&&(this.#e.muted=e||this.#t?.isYou===!0)}}c=PalaverTile,w("palaver-tile",PalaverTile);
