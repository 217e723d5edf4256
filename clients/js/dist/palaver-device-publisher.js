import{watchLevel as h,detectSpeech as l}from"./palaver-audio-level.js";import{DEVICES as n,mediaDevices as o}from"./palaver-devices.js";
import{PalaverError as c}from"./palaver-errors.js";import{SCREEN_CONSTRAINTS as r}from"./palaver-simulcast.js";export const canShareScreen=()=>!!globalThis.
navigator?.mediaDevices?.getDisplayMedia;export class DevicePublisher{call;devices;cleanups;#i={};#t=!1;#h=new Map;constructor(t,e){
this.call=t,this.devices=e,this.cleanups=[e.on("lost",({source:i})=>{this.#e(i,()=>this.onUnplugged(i))}),e.on("chosen",
({source:i})=>{this.#r(i)}),t.client.on("youMuted",({producers:i=[]})=>{for(const a of n){const s=t.local.get(a);s&&!s.muted&&
i.includes(s.producer)&&this.#e(a,()=>this.#s(a))}}),t.on("unpublished",({source:i})=>this.#f(i)),t.on("state",()=>this.#d())]}async open(t){
if(await this.devices.open(t),this.#t)return;const{tracks:e}=this.devices,i=t.filter(s=>e[s]&&!this.call.local.has(s));await this.
call.publish(Object.fromEntries(i.map(s=>[s,e[s]]))),i.includes("microphone")&&this.#c();const a=i.filter(s=>!this.call.
local.has(s));a.length>0&&!this.#t&&this.devices.close(a)}toggle(t,e){return this.#e(t,async()=>{const i=this.call.local.
get(t);e!==void 0&&i?.muted!==e||(t==="screen"?await(i?this.#o():this.#u()):i?!i.muted&&!i.held?await this.#s(t):await this.#p(
t):await this.open([t]))})}#r(t){return this.#e(t,async()=>{this.devices.wanted.has(t)&&(this.devices.close([t]),await this.#a(
t))})}end(){this.#t=!0;for(const t of this.cleanups)t();this.#n()}async onUnplugged(t){if(!this.call.local.has(t))return!1;
const e=await this.#a(t);return e||await this.call.unpublish(t),e}onUnmuteDenied(t){throw new c(`only a moderator can tu\
rn your ${t} on again`,"forbidden")}onShareFailed(t){if(t.name!=="NotAllowedError")throw t}#e(t,e){const i=(this.#h.get(
t)??Promise.resolve()).then(async()=>{this.#t||await e()}).catch(a=>this.call.problem(a));return this.#h.set(t,i),i}#d(){
for(const t of n){const e=this.#l(t);e&&this.devices.adopt(t,e)&&t==="microphone"&&this.#c()}}#l(t){const e=this.call.local.
get(t)?.track;return e?.readyState==="live"&&e!==this.devices.tracks[t]?e:void 0}#f(t){t==="microphone"||t==="camera"?this.
devices.close([t]):this.#i[t]?.stop()}async#s(t){const e=this.call.setMuted(t,!0);t==="camera"&&!this.#l(t)&&this.devices.
close([t]),await e}async#p(t){this.devices.tracks[t]?.readyState==="ended"&&this.devices.close([t]),!(this.call.local.get(
t)?.track.readyState!=="live"&&!await this.#a(t))&&(await this.call.setMuted(t,!1)||(await this.#s(t),this.onUnmuteDenied(
t)))}async#a(t){await this.devices.open([t]);const e=this.devices.tracks[t];return!e||this.#t?!1:(await this.call.replace(
t,e),t==="microphone"&&this.#c(),!0)}async#u(){const t=o();if(!canShareScreen())throw new c("this browser cannot share a\
 screen","unsupported");const e=await t.getDisplayMedia(r).catch(s=>this.onShareFailed(s));if(!e)return;const[i,a]=[e.getVideoTracks()[0],
e.getAudioTracks()[0]];this.#i={screen:i,screenAudio:a},i?.addEventListener("ended",()=>{this.#e("screen",()=>this.#o())}),
this.#t||await this.call.publish(this.#i),(this.#t||!this.call.local.has("screen"))&&this.#n()}async#o(){this.#n(),await Promise.
all([this.call.unpublish("screen"),this.call.unpublish("screenAudio")])}#n(){for(const t of Object.values(this.#i))t?.stop()}#c(){
if(this.#t)return;const t=l(e=>{const i=this.call.local.get("microphone");i&&!i.muted&&!i.held&&!this.#t&&this.call.client.
call("audioLevel",{level:e}).catch(()=>{})});this.devices.tracks.microphone&&h(this.devices.tracks.microphone,t)}}
