/** Runs the probe under Debian's Docker on the emulated server of `real-host`, and writes its answers to recorded.json. */
import { writeFileSync } from 'node:fs';
import { archive } from '../fixtures/images/hand-made-tar.js';
import { newServer, startServer, stopServer } from '../real-host/saved-states.js';
import { type Answers, answersIn, PROBE_DIGEST, PROBE_LAYER, type Recording, RECORDING_PATH, stackFiles } from './probe.js';

const COMPOSE = '/var/tmp/docker-compose --project-directory /srv/probe';
const server = newServer();

async function prepare(): Promise<void> {
  const layer = server.emulator.path('probe.tar');
  writeFileSync(layer, archive(...PROBE_LAYER));
  await server.bring(layer, process.env['INCUS_TEST_COMPOSE'] ?? '');
  for (const [name, text] of Object.entries(stackFiles('probe'))) await server.write(`/srv/probe/${name}`, text);
  await server.ok(`chmod +x /var/tmp/docker-compose
    systemctl start docker
    docker import --change 'ENTRYPOINT ["/probe"]' --change 'ENV PATH=/bin' /var/tmp/probe.tar probe`);
}

async function record(): Promise<Recording> {
  const names = (await server.ok(`${COMPOSE} config --services`)).split('\n').sort();
  await server.ok(`${COMPOSE} up --detach`);
  for (const name of names) await server.eventually(`docker logs probe-${name}-1 | grep ^ready`);
  await server.ok(`${COMPOSE} stop`);
  const services: Record<string, Answers> = {};
  for (const name of names) services[name] = answersIn(await server.ok(`docker logs probe-${name}-1 2>&1`));
  const versions = await server.ok(`docker --version; ${COMPOSE} version; runc --version | head -n 1; uname -sr`);
  return { versions: versions.split('\n'), probe: PROBE_DIGEST, services };
}

try {
  await startServer(server, 'booted');
  await prepare();
  writeFileSync(RECORDING_PATH, `${JSON.stringify(await record(), undefined, 2)}\n`);
} finally {
  await stopServer(server);
}
