import { expect, test } from '@jest/globals';
import { differencesOf, recording, unlisted } from '../docker/differences.js';
import { answersIn, stackFiles } from '../docker/probe.js';
import { PROBE_IMAGE } from './registry.js';
import { scenario } from './scenario.js';

const SERVICES = Object.keys(recording.services);

scenario('the probe of test/docker, on the server where Docker ran it', { from: 'initialized' }, (server) => {
  test('its services start', async () => {
    for (const [name, text] of Object.entries(stackFiles(PROBE_IMAGE))) await server.write(`/srv/probe/${name}`, text);
    await server.ok('incus apply -f /srv/probe');
    for (const name of SERVICES) expect(await server.eventually(`incus logs probe-${name} | grep ^ready`)).toContain('ready');
  });

  test('they outlive a restart of the daemon, and leave no process in its unit', async () => {
    const guests = await server.ok('incus list -f csv -c np');
    await server.ok('systemctl restart incus');
    expect(await server.ok('incus list -f csv -c np')).toBe(guests);
    expect(await server.ok('journalctl -q -o cat -u incusd')).not.toMatch(/left-over|remains running/);
  });

  test('each difference from Docker is listed', async () => {
    await server.ok('incus stack stop probe');
    const found: string[] = [];
    for (const name of SERVICES) found.push(...unlisted(differencesOf(name, answersIn(await server.ok(`incus logs probe-${name}`)))));
    expect(found).toEqual([]);
  });
});
