/** Former name of palaver-happy-eyeballs.js. */
export { openFirst as openFirst } from "./palaver-happy-eyeballs.js";
