/** Runs each script on the previous release, and on two servers that were upgraded from it: one with its client, and one with ours. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { RELEASE } from '@incus/api/server/release.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';
import { type Client, CLIENTS, KNOWN_DIFFERENCES } from './known.js';
import { comparable, type Result } from './results.js';
import { type Script, scriptsOf } from './script.js';
import { ScriptServer } from './server.js';

const SETUP_MS = 600_000;
const REPEATED = scriptsOf('repeated');
const DEPLOYMENTS = scriptsOf('deployments');
const KINDS = [
  { drivers: 'fake', scripts: [...scriptsOf('commands'), ...scriptsOf('library'), ...REPEATED], earlier: REPEATED },
  { drivers: 'real', scripts: [...scriptsOf('containers'), ...DEPLOYMENTS], earlier: DEPLOYMENTS },
];

let registry: OciRegistry;
let images: string;

const imageFor = (drivers: string): string =>
  execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), join(images, drivers), `--${drivers}`], {
    encoding: 'utf8',
  }).trim();

function expectedOutput(former: Result, script: Script, client: Client): string {
  return KNOWN_DIFFERENCES.filter((one) => one.script === script.title && one.clients.includes(client)).reduce((output, { was, now }) => {
    expect(output).toContain(was);
    return output.replace(was, now);
  }, former.output);
}

function requireSuccess({ status, output, errors }: Result, where: string): void {
  if (status !== 0 || output === '') throw new Error(`The script exits with status ${status} ${where}:\n${output}\n${errors}`);
}

beforeAll(async () => {
  images = mkdtempSync(join(tmpdir(), 'incus-ts-script-images-'));
  registry = await OciRegistry.start();
  for (const tag of ['1', '2']) registry.publish('web', tag, { files: { 'etc/release': `${tag}\n` } });
  registry.publish('db', '1', { config: { Volumes: { '/state': {} } } });
});

afterAll(async () => {
  await registry.stop();
  rmSync(images, { recursive: true });
});

test('each known difference names a script, and changes its output', () => {
  const titles = KINDS.flatMap(({ scripts }) => scripts.map(({ title }) => title));
  expect(KNOWN_DIFFERENCES.filter(({ script, was, now }) => !titles.includes(script) || was === now)).toEqual([]);
});

test("each known difference names a heading in this release's section of the changelog", () => {
  const sections = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8').split(/^## /m);
  const lines = sections.find((section) => section.split(/\s/)[0] === RELEASE)?.split('\n') ?? [];
  expect(KNOWN_DIFFERENCES.filter(({ heading }) => !lines.includes(`### ${heading}`))).toEqual([]);
});

describe.each(KINDS)('with $drivers drivers', ({ drivers, scripts, earlier }) => {
  /** The release, and then one for each of the clients. */
  const servers: ScriptServer[] = [];
  const firstRuns: { script: Script; result: Result }[] = [];

  async function prepare(server: ScriptServer): Promise<void> {
    await server.prepare();
    for (const script of earlier) firstRuns.push({ script, result: await server.run(script) });
  }

  beforeAll(async () => {
    const setup = { release: previousRelease(), isFake: drivers === 'fake', image: imageFor(drivers), registry };
    for (const suffix of ['-a', '-b', '-c']) servers.push(await ScriptServer.start({ ...setup, suffix: setup.isFake ? '' : suffix }));
    await Promise.all(servers.map(prepare));
    await Promise.all([
      servers[0]?.changeTo(setup.release, setup.release),
      servers[1]?.changeTo(ROOT, setup.release),
      servers[2]?.changeTo(ROOT, ROOT),
    ]);
  }, SETUP_MS);

  afterAll(async () => {
    await Promise.all(servers.map((server) => server.dispose()));
  }, SETUP_MS);

  test.each(scripts)('$title', async (script) => {
    for (const { result } of firstRuns.filter((run) => run.script === script)) requireSuccess(result, 'before the upgrade');
    const [former, ...upgraded] = await Promise.all(servers.map((server) => server.run(script, '2')));
    if (former === undefined) throw new Error('No server runs');
    requireSuccess(former, 'on the previous release');
    for (const [index, client] of CLIENTS.entries()) {
      const result = upgraded[index] as Result;
      requireSuccess(result, `after the upgrade, with the ${client} client`);
      const expected = expectedOutput(former, script, client);
      expect({ client, lines: comparable(result.output, expected) }).toEqual({ client, lines: comparable(expected, expected) });
    }
  });
});
