/** Former name of palaver-peer-requests.js. */
export { PeerRequests as Asking } from "./palaver-peer-requests.js";
