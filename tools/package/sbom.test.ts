import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { component } from './components.mjs';
import { writeChecksums, writeSbom } from './sbom.mjs';
import { sourceSeconds } from './source-date.mjs';

let out = '';
beforeEach(() => {
  out = mkdtempSync(join(tmpdir(), 'incus-sbom-'));
});
afterEach(() => rmSync(out, { recursive: true }));

test('the SBOM names each component once, and sha256sum accepts the checksums of package and SBOM', () => {
  for (const name of ['a.deb', 'unrelated']) writeFileSync(join(out, name), name);
  const library = component('npm', '@scope/name', '1.0.0+1', 'MIT');
  writeSbom({ file: join(out, 'a.deb'), name: 'a', version: '1', components: [library, library] });
  writeChecksums(out);
  const env = { ...process.env, LC_ALL: 'C' };
  expect(execFileSync('sha256sum', ['--check', 'SHA256SUMS'], { cwd: out, env, encoding: 'utf8' })).toBe('a.deb: OK\na.deb.cdx.json: OK\n');
  expect(JSON.parse(readFileSync(join(out, 'a.deb.cdx.json'), 'utf8'))).toMatchObject({
    bomFormat: 'CycloneDX',
    metadata: { component: { hashes: [{ alg: 'SHA-256', content: readFileSync(join(out, 'SHA256SUMS'), 'utf8').slice(0, 64) }] } },
    components: [{ purl: 'pkg:npm/%40scope/name@1.0.0%2B1', licenses: [{ expression: 'MIT' }] }],
  });
});

test('sources without .git are dated by their package.json', () => {
  writeFileSync(join(out, 'package.json'), '{}');
  utimesSync(join(out, 'package.json'), 1_800_000_000, 1_800_000_000);
  expect(sourceSeconds(out)).toBe(Number(process.env['SOURCE_DATE_EPOCH'] ?? 1_800_000_000));
});
