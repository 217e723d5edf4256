import{watchLevel as h,detectSpeech as c}from"./palaver-audio-level.js";import{DEVICES as l,mediaDevices as o}from"./palaver-devices.js";
import{PalaverError as n}from"./palaver-errors.js";import{SCREEN_CONSTRAINTS as r}from"./palaver-simulcast.js";export const canShareScreen=()=>!!globalThis.
navigator?.mediaDevices?.getDisplayMedia;export class DevicePublisher{call;devices;cleanups;#i={};#t=!1;#h=new Map;constructor(t,i){
this.call=t,this.devices=i,this.cleanups=[i.on("lost",({source:e})=>{this.#e(e,()=>this.onUnplugged(e))}),i.on("chosen",
({source:e})=>{this.#o(e)}),t.client.on("youMuted",({producers:e=[]})=>{for(const a of l){const s=t.local.get(a);s&&!s.muted&&
e.includes(s.producer)&&this.#e(a,()=>this.#s(a))}}),t.on("unpublished",({source:e})=>this.#r(e))]}async open(t){if(await this.
devices.open(t),this.#t)return;const{tracks:i}=this.devices,e=t.filter(s=>i[s]&&!this.call.local.has(s));await this.call.
publish(Object.fromEntries(e.map(s=>[s,i[s]]))),e.includes("microphone")&&this.#l();const a=e.filter(s=>!this.call.local.
has(s));a.length>0&&!this.#t&&this.devices.close(a)}toggle(t,i){return this.#e(t,async()=>{const e=this.call.local.get(t);
i!==void 0&&e?.muted!==i||(t==="screen"?await(e?this.#c():this.#p()):e?!e.muted&&!e.held?await this.#s(t):await this.#d(
t):await this.open([t]))})}#o(t){return this.#e(t,async()=>{this.devices.wanted.has(t)&&(this.devices.close([t]),await this.#a(
t))})}end(){this.#t=!0;for(const t of this.cleanups)t();this.#n()}async onUnplugged(t){if(!this.call.local.has(t))return!1;
const i=await this.#a(t);return i||await this.call.unpublish(t),i}onUnmuteDenied(t){throw new n(`only a moderator can tu\
rn your ${t} on again`,"forbidden")}onShareFailed(t){if(t.name!=="NotAllowedError")throw t}#e(t,i){const e=(this.#h.get(
t)??Promise.resolve()).then(async()=>{this.#t||await i()}).catch(a=>this.call.problem(a));return this.#h.set(t,e),e}#r(t){
t==="microphone"||t==="camera"?this.devices.close([t]):this.#i[t]?.stop()}async#s(t){const i=this.call.setMuted(t,!0);t===
"camera"&&this.devices.close([t]),await i}async#d(t){!this.devices.tracks[t]&&!await this.#a(t)||await this.call.setMuted(
t,!1)||(await this.#s(t),this.onUnmuteDenied(t))}async#a(t){await this.devices.open([t]);const i=this.devices.tracks[t];
return!i||this.#t?!1:(await this.call.replace(t,i),t==="microphone"&&this.#l(),!0)}async#p(){const t=o();if(!canShareScreen())
throw new n("this browser cannot share a screen","unsupported");const i=await t.getDisplayMedia(r).catch(s=>this.onShareFailed(
s));if(!i)return;const[e,a]=[i.getVideoTracks()[0],i.getAudioTracks()[0]];this.#i={screen:e,screenAudio:a},e?.addEventListener(
"ended",()=>{this.#e("screen",()=>this.#c())}),this.#t||await this.call.publish(this.#i),(this.#t||!this.call.local.has(
"screen"))&&this.#n()}async#c(){this.#n(),await Promise.all([this.call.unpublish("screen"),this.call.unpublish("screenAu\
dio")])}#n(){for(const t of Object.values(this.#i))t?.stop()}#l(){if(this.#t)return;const t=c(i=>{const e=this.call.local.
get("microphone");e&&!e.muted&&!e.held&&!this.#t&&this.call.client.call("audioLevel",{level:i}).catch(()=>{})});this.devices.
tracks.microphone&&h(this.devices.tracks.microphone,t)}}
