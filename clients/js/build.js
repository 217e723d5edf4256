/**
 * Build script of the package and the pages.
 *
 *     node build.js                 compile src/ to dist/, which npm packs
 *     node build.js served          compile src/ to served/, with comments, for nodes to serve
 *     node build.js pages [FOLDER]  bundle the meeting page and the console into one script and one style sheet each
 */

import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** Folder with the modules and style sheets of the meeting page and the console. */
const STATIC = new URL("../../python/palaver/http/static/", import.meta.url);
/** Style sheets of each page, in cascade order. The entry point of a page is the module with the page's name. */
const PAGES = {
  demo: ["colours.css", "demo.css", "demo-lobby.css", "demo-call.css", "demo-panels.css"],
  console: ["colours.css", "console.css"],
};
/** Renamed modules, which nodes still serve under their former names: [current module, current export, former export]. */
const MOVED = {
  "palaver-asking": ["palaver-peer-requests", "PeerRequests", "Asking"],
  "palaver-lossy": ["palaver-unreliable-channel", "UnreliableChannel", "Lossy"],
  "palaver-opening": ["palaver-happy-eyeballs", "openFirst", "openFirst"],
  "palaver-way-back": ["palaver-reconnector", "Reconnector", "WayBack"],
};

const compile = (...options) => execFileSync("tsc", options, { stdio: "inherit", shell: process.platform === "win32" });
const code = ["--declaration", "false", "--noCheck"];

if (process.argv[2] === "served") {
  compile(...code, "--outDir", "served");
  for (const [former, [module, name, alias]] of Object.entries(MOVED))
    writeFileSync(`served/${former}.js`, `/** Former name of ${module}.js. */\nexport { ${name} as ${alias} } from "./${module}.js";\n`);
} else if (process.argv[2] === "pages") await bundlePages(process.argv[3] ?? fileURLToPath(STATIC));
else {
  const commonjs = ["--module", "commonjs", "--moduleResolution", "bundler", "--verbatimModuleSyntax", "false"];
  compile("--emitDeclarationOnly", "--outDir", "dist/cjs");
  compile(...code, "--removeComments");
  await minify("dist");
  compile(...code, "--removeComments", ...commonjs, "--outDir", "dist/cjs");
  writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
  // Types are emitted once, for CommonJS, because ES modules may import CommonJS types but not the reverse.
  for (const { default: entry } of Object.values(JSON.parse(readFileSync("package.json", "utf-8")).exports))
    if (entry) writeFileSync(entry.replace(/js$/, "d.ts"), `export * from "${entry.replace("./dist/", "./cjs/")}";\n`);
}

/** Minify the modules in a folder, which browsers may load without a bundler. Exported names, such as those of errors, are kept. */
async function minify(folder) {
  const { transform } = await import("esbuild");
  for (const name of readdirSync(folder).filter((file) => file.endsWith(".js"))) {
    const { code } = await transform(readFileSync(`${folder}/${name}`, "utf-8"), { minify: true, lineLimit: 120 });
    writeFileSync(`${folder}/${name}`, code);
  }
}

async function bundlePages(folder) {
  const { build } = await import("esbuild");
  const common = { bundle: true, minify: true, logLevel: "warning", absWorkingDir: fileURLToPath(STATIC) };
  for (const [page, styles] of Object.entries(PAGES)) {
    const contents = styles.map((name) => `@import "./${name}";`).join("\n");
    await build({ ...common, stdin: { contents, loader: "css", resolveDir: common.absWorkingDir }, outfile: `${folder}/${page}-bundle.css` });
    const script = { entryPoints: [`${page}.js`], format: "esm", target: "es2022", keepNames: true };
    // Only English, the fallback for missing texts, is bundled. Other languages load on demand.
    const external = readdirSync(STATIC).filter((name) => /^demo-words-(?!en\.)/.test(name)).map((name) => `./${name}`);
    await build({ ...common, ...script, external, outfile: `${folder}/${page}-bundle.js` });
  }
}
