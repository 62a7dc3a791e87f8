/** Judges the routes after each action. With real containers, every member must serve the page of an instance that has the route. */
import { execFile } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import type { Route } from '@incus/api/ingress/route.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { messageOf } from '@incus/base/fault.js';
import type { OperatedCluster } from './cluster.js';
import { runIn } from './mesh/probes.js';
import { ALLOWED, holdersOf, routeNames } from './steps/ingress.js';
import { type Instance, instanceKey, type World } from './world.js';

const SETTLE_MS = 20_000;
const LOOK_MS = 250;

export async function routeProblems(cluster: OperatedCluster, world: World): Promise<string[]> {
  const names = new Set(Object.values(world.instances).flatMap(routeNames));
  const split = [...names].filter((name) => new Set(holdersOf(world, name).map(({ project }) => project)).size > 1);
  if (split.length > 0) return split.map((name) => `the host of ${name} is in two projects`);
  const unlocked = names.size > 0 ? await unlockedRoutes(cluster, world) : [];
  if (unlocked.length > 0 || !cluster.isReal) return unlocked;
  for (const deadline = Date.now() + SETTLE_MS; ; await pause(LOOK_MS)) {
    const problems = await pageProblems(cluster, world).catch((error: unknown) => [messageOf(error)]);
    if (problems.length === 0 || Date.now() > deadline) return problems;
  }
}

async function unlockedRoutes(cluster: OperatedCluster, { members }: World): Promise<string[]> {
  const routes = await cluster.api(Object.keys(members)[0] ?? '').get<Route[]>('/1.0/x-routes?all-projects=true');
  return routes.flatMap(({ name, options }) => (options?.allow !== ALLOWED ? `${name} has lost its list of visitors` : []));
}

async function pageProblems(cluster: OperatedCluster, { instances, members, networks }: World): Promise<string[]> {
  const running = Object.values(instances).filter(({ status, routes }) => status === 'Running' && routes !== '');
  // The check of the mesh networks has made these ask for their addresses.
  const reachable = running.filter(({ nics }) => networks[nics['eth0'] ?? ''] === 'mesh');
  await Promise.all(reachable.map((instance) => servePage(cluster, instance)));
  const requests = [...new Set(reachable.flatMap(routeNames))].flatMap((name) =>
    Object.keys(members).map(async (member) => {
      const owners = running.filter((one) => routeNames(one).includes(name)).map(instanceKey);
      const page = await fetchPage(cluster.address(member).replace(/:\d+$/, ''), name);
      return owners.includes(page) ? [] : [`${name} on ${member} answers "${page}" instead of ${owners.join(' or ')}`];
    }),
  );
  return (await Promise.all(requests)).flat();
}

/** The page is in `/dev`, which no copy or snapshot contains. */
async function servePage(cluster: OperatedCluster, instance: Instance): Promise<void> {
  const { name, project, member } = instance;
  const state = await cluster.api(member).get<InstanceState>(`/1.0/instances/${name}/state?project=${project}`);
  const write = `mkdir -p /dev/site/api && echo ${instanceKey(instance)} | tee /dev/site/page >/dev/site/api/page`;
  const { isSuccess, output } = await runIn(state, `pidof httpd || { ${write} && httpd -h /dev/site; }`);
  if (!isSuccess) throw new Error(`${instanceKey(instance)} cannot serve its page: ${output}`);
}

const fetchPage = (address: string, name: string): Promise<string> =>
  new Promise((resolve) => {
    const args = ['-sSk', '--noproxy', '*', '--max-time', '5', '--connect-to', `::${address}:443`, `https://${name}/page`];
    execFile('curl', args, (_error, stdout, stderr) => resolve(`${stdout}${stderr}`.trim()));
  });
