/** npm runs this before the build, the tests and the quickstart. An older Node would fail in them with an error that names no cause. */
import { readFileSync } from 'node:fs';

const { engines } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'));
const major = Number(engines.node.replace('>=', ''));
if (Number.parseInt(process.versions.node, 10) < major) {
  console.error(`This project needs Node ${major} or newer, and this is ${process.version}. Install it from https://nodejs.org`);
  process.exit(1);
}
