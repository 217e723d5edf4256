export const ElementBase=globalThis.HTMLElement??class{};export function upgradeProperty(e,t){const r=Object.getOwnPropertyDescriptor(
e,t);r&&Reflect.deleteProperty(e,t)&&(e[t]=r.value)}export function defineElement(e,t){globalThis.customElements?.get(e)||
globalThis.customElements?.define(e,t)}export function styleSheet(e){if(!globalThis.CSSStyleSheet?.prototype.replaceSync)
return null;const t=new CSSStyleSheet;return t.replaceSync(e),t}export function adopt(e,t){const r=e.getRootNode();t&&!r.
adoptedStyleSheets?.includes(t)&&(r.adoptedStyleSheets=[...r.adoptedStyleSheets??[],t])}const l={microphone:"M12 3a3 3 0\
 0 1 3 3v5a3 3 0 0 1-6 0V6a3 3 0 0 1 3-3zM5.5 11.5a6.5 6.5 0 0 0 13 0M12 18v3",camera:"M5.5 6.5H13A2.5 2.5 0 0 1 15.5 9v\
6a2.5 2.5 0 0 1-2.5 2.5H5.5A2.5 2.5 0 0 1 3 15V9a2.5 2.5 0 0 1 2.5-2.5zM15.5 11l5-3v8l-5-3z",screen:"M5 4.5h14a2 2 0 0 1\
 2 2v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2v-8a2 2 0 0 1 2-2zM9 20h6M12 13.5v-6M9.3 10 12 7.3l2.7 2.7",chat:"M4 5h16v11H10l-4 4\
v-4H4z",devices:"M4 7h8.3M17.7 7H20M4 17h2.3M11.7 17H20M17.7 7a2.7 2.7 0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0zM11.7 17a2.7 2.7 \
0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0z",leave:"M3.5 14.5c5-4.5 12-4.5 17 0L18 17l-3.2-1.6v-2.2c-1.9-.6-3.7-.6-5.6 0v2.2L6 17z",
slash:"M4 4l16 16"};function s(e){const t="http://www.w3.org/2000/svg",r=document.createElementNS(t,"svg");for(const[n,o]of[
["viewBox","0 0 24 24"],["aria-hidden","true"],["part","icon"]])r.setAttribute(n,o);const a=e==="microphone"||e==="camer\
a"?[e,"slash"]:[e];for(const n of a){const o=document.createElementNS(t,"path");o.setAttribute("d",l[n]),o.setAttribute(
"class",n),r.append(o)}return r}export function make(e,t,r="",...a){const n=document.createElement(e);return n.setAttribute(
"part",t),n.append(r,...a),n}export const CONTROL_STYLES=styleSheet(`
:where(.palaver-control) { display: grid; justify-items: center; align-content: start; gap: 0.3rem; position: relative; \
min-width: 5.5rem;
  margin: 0; padding: 0.2rem; border: 0; border-radius: 1rem; background: none; color: inherit; font: inherit; font-size\
: 0.75rem;
  line-height: 1.2; cursor: pointer }
:where(.palaver-control > svg) { width: 1.35rem; height: 1.35rem; padding: 0.75rem; border-radius: 1rem; fill: none; str\
oke: currentColor;
  stroke-width: 1.7; stroke-linecap: round; stroke-linejoin: round; background: color-mix(in srgb, currentColor 14%, tra\
nsparent);
  transition: background 0.15s }
:where(.palaver-control:hover > svg) { background: color-mix(in srgb, currentColor 26%, transparent) }
:where(.palaver-control .slash) { visibility: hidden }
:where(.palaver-control[aria-pressed=false] .slash) { visibility: visible }
:where(.palaver-control[aria-pressed=false]:is([part~=microphone], [part~=camera]) > svg, .palaver-control[part~=leave] \
> svg) {
  background: #b8392f; color: #fff }
:where(.palaver-control[part~=leave] .leave) { fill: currentColor }
:where(.palaver-control:is([part~=screen][aria-pressed=true], [aria-expanded=true]) > svg) {
  background: var(--palaver-accent, #1f7a52); color: #fff }
`);export function makeControl(e,t){const r=make("button",`button ${e}`,"",s(e),make("span","caption",t));return Object.
assign(r,{type:"button",className:"palaver-control",title:t}),r}export function setCaption(e,t){e.title!==t&&(e.title=t,
e.querySelector("[part=caption]").textContent=t)}export const fill=(e="",t)=>e.replace(/\{(\w+)\}/g,(r,a)=>t[a]??"");export function reconcile(e,t,r,a){
const n=new Map([...e.children].map(o=>[o.id,o]));for(const o of t){const i=n.get(o.id)??Object.assign(r(o),{id:o.id});n.
delete(o.id),a?.(i,o),i.isConnected||e.append(i)}for(const o of n.values())o.remove()}
