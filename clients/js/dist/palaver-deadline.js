const i=2e3;export function deadline(e,t){const o=Date.now()+e;let n=setTimeout(()=>{Date.now()-o>2e3?n=setTimeout(t,e):t()},e);return()=>clearTimeout(n)}
