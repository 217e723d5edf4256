/** Former name of palaver-reconnector.js. */
export { Reconnector as WayBack } from "./palaver-reconnector.js";
