/** Former name of palaver-unreliable-channel.js. */
export { UnreliableChannel as Lossy } from "./palaver-unreliable-channel.js";
