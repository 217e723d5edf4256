export function load(t,e="localStorage"){try{return(globalThis.document&&globalThis[e].getItem(t))??""}catch{return""}}export function store(t,e,o="\
localStorage"){try{return e?globalThis[o].setItem(t,e):globalThis[o].removeItem(t),!0}catch{return!1}}
