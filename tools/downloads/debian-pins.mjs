import { execFileSync } from 'node:child_process';
import { findPin, verify } from './pins.mjs';

/** @param {string} path */
export function describeDeb(path) {
  const fields = execFileSync('dpkg-deb', ['--show', '--showformat=${Package} ${Version} ${Architecture}', path], { encoding: 'utf8' });
  const [name = '', version = '', architecture = ''] = fields.split(' ');
  return { name, version, architecture };
}

/**
 * Compares a package that apt has downloaded with its pin. Debian's mirrors drop superseded versions, so a different version is
 * reported and accepted: apt has checked Debian's signature.
 * @param {string} path @param {string} suite @param {(text: string) => void} say
 */
export function checkDebianPin(path, suite, say) {
  const { name, version, architecture } = describeDeb(path);
  const pinned = findPin(`debian-${suite}`, architecture)?.archives.find((archive) => archive.name === name);
  if (pinned === undefined) return;
  if (pinned.version === version) verify(path, pinned);
  else say(`Debian has ${name} ${version} instead of ${pinned.version}. To pin it: node tools/downloads/update.mjs debian-${suite}`);
}
