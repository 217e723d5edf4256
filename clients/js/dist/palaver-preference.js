const c=200,a=2e3,n=64;export class LayerRequester{client;id;sharpness;#t=null;#s=!1;#i;constructor(t,s,i=1){this.client=
t,this.id=s,this.sharpness=i}setSize(t){clearTimeout(this.#i);const s=this.#t&&!this.#s?200:0;this.#i=setTimeout(()=>this.#r(
t),t?s:2e3)}repeat(){this.#t&&this.#e()}end(){clearTimeout(this.#i)}#r(t){if(t){const[s=1,i=1]=[t.width,t.height].map(h=>64*
Math.ceil(h*this.sharpness/64)),e=s!==this.#t?.width||i!==this.#t.height;this.#t={width:s,height:i},e&&this.#e()}this.#s!==
!t&&(this.#s=!t,this.#h(t?"resumeConsumer":"pauseConsumer",{}))}#e(){this.#h("preferredLayers",{...this.#t})}#h(t,s){this.
client.call(t,{id:this.id,...s}).catch(()=>{})}}
