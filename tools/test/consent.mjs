/** The big suites install servers such as Ceph and Open vSwitch. They say so first, and ask on a terminal. */
import { createInterface } from 'node:readline/promises';
import { missingPackages } from '../debian.mjs';
import { cache, isDebianRoot } from './place.mjs';

/**
 * Exits if the user declines.
 * @param {readonly string[]} packages
 * @param {{ yes: boolean }} options
 */
export async function confirmInstallation(packages, { yes }) {
  const missing = isDebianRoot ? missingPackages(packages) : [];
  if (missing.length === 0) return;
  console.log(`These suites install ${missing.length} Debian packages and their dependencies, with all services disabled:`);
  console.log(`  ${missing.join(' ')}\nThey also keep several GB of images and programs in ${cache}.`);
  if (yes || !process.stdin.isTTY) return;
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  /** @type {string} */
  const answer = await new Promise((resolve) => {
    // Ctrl-D and Ctrl-C decline.
    terminal.once('close', () => resolve(''));
    terminal.question('Install them? (yes/no) [default=no]: ').then(resolve, () => resolve(''));
  });
  terminal.close();
  if (/^y(es)?$/i.test(answer.trim())) return;
  console.error('Nothing was installed, and no test ran');
  process.exit(2);
}
