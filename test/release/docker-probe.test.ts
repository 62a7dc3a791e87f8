/** Compares what the probe of `test/docker` sees in our services with what it saw in those of Docker. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import { KNOWN_DIFFERENCES } from '../docker/known.js';
import { type Answers, answersIn, PROBE_DIGEST, PROBE_LAYER, stackFiles } from '../docker/probe.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';
import { type Difference, differencesOf, explains, recording, unlisted } from '../docker/differences.js';

let registry: OciRegistry;
let daemon: TestDaemon;
let differences: Difference[];

const incus = (...args: string[]): string => daemon.ok(args, { client: 'ours', env: registry.environment, timeoutMs: 150_000 });
const answersOf = (service: string): Answers =>
  answersIn((JSON.parse(incus('query', `/1.0/instances/probe-${service}/x-output`)) as InstanceOutput).text);

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'docker-probe', environment: registry.environment });
  registry.publish('probe', 'latest', { isBare: true, layers: [PROBE_LAYER], config: { Entrypoint: ['/probe'] } });
  incus('storage', 'create', 'default', 'dir');
  incus('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
  const directory = join(daemon.dir, 'probe');
  for (const [name, text] of Object.entries(stackFiles(`${new URL(registry.url).host}/probe`))) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
  incus('apply', '-f', directory);
  for (const service of Object.keys(recording.services))
    await until(() => 'ready' in answersOf(service), 30_000, `the probe in ${service}`);
  incus('stack', 'stop', 'probe');
  differences = Object.keys(recording.services).flatMap((service) => differencesOf(service, answersOf(service)));
});

afterAll(async () => {
  await daemon.dispose();
  await registry.stop();
});

test('the probe has not changed since "node test/docker/record.mjs"', () => {
  expect(recording.probe).toBe(PROBE_DIGEST);
});

test('each difference from Docker is listed', () => {
  expect(unlisted(differences)).toEqual([]);
});

test('each listed difference still exists', () => {
  expect(KNOWN_DIFFERENCES.filter((known) => !known.dependsOnHost && !differences.some((one) => explains(known, one)))).toEqual([]);
});
