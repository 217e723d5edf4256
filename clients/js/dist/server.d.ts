export * from "./cjs/server.js";
