export function sheet(t){if(!globalThis.CSSStyleSheet?.prototype.replaceSync)return null;const e=new CSSStyleSheet;return e.
replaceSync(t),e}export function adopt(t,e){const r=t.getRootNode();e&&!r.adoptedStyleSheets?.includes(e)&&(r.adoptedStyleSheets=
[...r.adoptedStyleSheets??[],e])}const i={microphone:"M12 3a3 3 0 0 1 3 3v5a3 3 0 0 1-6 0V6a3 3 0 0 1 3-3zM5.5 11.5a6.5 \
6.5 0 0 0 13 0M12 18v3",camera:"M5.5 6.5H13A2.5 2.5 0 0 1 15.5 9v6a2.5 2.5 0 0 1-2.5 2.5H5.5A2.5 2.5 0 0 1 3 15V9a2.5 2.\
5 0 0 1 2.5-2.5zM15.5 11l5-3v8l-5-3z",screen:"M5 4.5h14a2 2 0 0 1 2 2v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2v-8a2 2 0 0 1 2-2zM\
9 20h6M12 13.5v-6M9.3 10 12 7.3l2.7 2.7",chat:"M4 5h16v11H10l-4 4v-4H4z",devices:"M4 7h8.3M17.7 7H20M4 17h2.3M11.7 17H20\
M17.7 7a2.7 2.7 0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0zM11.7 17a2.7 2.7 0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0z",leave:"M3.5 14.5c5-4.\
5 12-4.5 17 0L18 17l-3.2-1.6v-2.2c-1.9-.6-3.7-.6-5.6 0v2.2L6 17z",slash:"M4 4l16 16"};function l(t){const e="http://www.\
w3.org/2000/svg",r=document.createElementNS(e,"svg");for(const[o,a]of[["viewBox","0 0 24 24"],["aria-hidden","true"],["p\
art","icon"]])r.setAttribute(o,a);const n=t==="microphone"||t==="camera"?[t,"slash"]:[t];for(const o of n){const a=document.
createElementNS(e,"path");a.setAttribute("d",i[o]),a.setAttribute("class",o),r.append(a)}return r}export function make(t,e,r="",...n){
const o=document.createElement(t);return o.setAttribute("part",e),o.append(r,...n),o}export const CONTROL_STYLES=sheet(`\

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
`);export function control(t,e){const r=make("button",`button ${t}`,"",l(t),make("span","caption",e));return Object.assign(
r,{type:"button",className:"palaver-control",title:e}),r}export function relabel(t,e){t.title!==e&&(t.title=e,t.querySelector(
"[part=caption]").textContent=e)}
