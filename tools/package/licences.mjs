import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readLock } from '../build/lock-file.mjs';
import { root } from './place.mjs';

/** The licences of everything that is in the bundles or beside them. */
export function thirdParties() {
  const { packages } = readLock();
  const texts = [];
  for (const [place, { version, license, dev, link }] of Object.entries(packages)) {
    if (!place.startsWith('node_modules/') || dev || link || !existsSync(join(root, place))) continue;
    const file = readdirSync(join(root, place)).find((name) => /^(licen[cs]e|copying)/i.test(name));
    const text = file === undefined ? '' : `\n${readFileSync(join(root, place, file), 'utf8').trim()}\n`;
    texts.push(`${place.replace(/.*node_modules\//, '')} ${version} (${license ?? 'see below'})\n${text}`);
  }
  return texts.join(`\n${'-'.repeat(80)}\n`);
}
