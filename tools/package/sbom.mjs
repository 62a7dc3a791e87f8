/** Writes the SBOM of each package, in CycloneDX 1.6, and the checksums of both. */
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { checksumOf } from '../downloads/pins.mjs';
import { hashesOf } from './components.mjs';
import { sourceSeconds } from './source-date.mjs';

/**
 * @typedef {object} Artifact
 * @property {string} file
 * @property {string} name
 * @property {string} version
 * @property {import('./components.mjs').Component[]} components The third-party software inside.
 */

const SUFFIX = '.cdx.json';

/** Writes it beside the artifact. @param {Artifact} artifact */
export function writeSbom({ file, name, version, components }) {
  const unique = [...new Map(components.map((one) => [one.purl, one])).values()].sort((a, b) => (a.purl < b.purl ? -1 : 1));
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: {
      timestamp: new Date(sourceSeconds() * 1000).toISOString(),
      component: { type: 'application', 'bom-ref': basename(file), name, version, hashes: hashesOf(checksumOf(file)) },
    },
    components: unique.map((one) => ({ type: 'library', 'bom-ref': one.purl, ...one })),
    dependencies: [{ ref: basename(file), dependsOn: unique.map(({ purl }) => purl) }],
  };
  writeFileSync(file + SUFFIX, `${JSON.stringify(sbom, null, 2)}\n`);
}

/** Writes SHA256SUMS for all artifacts in a directory, including those of earlier runs. @param {string} out */
export function writeChecksums(out) {
  const names = readdirSync(out)
    .filter((name) => existsSync(join(out, name + SUFFIX)))
    .sort()
    .flatMap((name) => [name, name + SUFFIX]);
  writeFileSync(join(out, 'SHA256SUMS'), names.map((name) => `${checksumOf(join(out, name)).replace('sha256:', '')}  ${name}\n`).join(''));
}
