import { policyOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { Inject, Injectable } from '@nestjs/common';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { EXIT_STATUS_KEY, isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { isRestrictedProject, listed } from '@incus/api/projects/project-restrictions.js';
import { APPLY_KEYS, bareObject, urlOfMark } from '@incus/api/server/apply.js';
import { STACK_SET_PREFIX, type Stack, type StackLayout, type StackService } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { type StackRecord, findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { SUBNETS_KEY } from '@incus/drivers/network/mesh/mesh-rules.js';
import { listStacksWithFiles, listStackRevisions } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { ingressSettings, type IngressSettings, routeUrl } from '@incus/api/ingress/settings.js';
import { parseRoutes, ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import type { Caller } from '../core/access/caller.js';
import { OwnRequests } from '../core/http/own-requests.js';
import { devicesOfType } from '../instances/core/device-selectors.js';
import { StoreOf } from '../core/store.port.js';
import { collectionUrl, markPrefix, objectUrl } from '../projects/stacks/object-names.js';
import { mayRequest } from '../projects/stacks/request-rights.js';
import { objectsOfStacks, type StackObject } from '../projects/stacks/stack-objects.js';
import { type Service, servicesOf } from '../projects/stacks/stack-services.js';
import { isPlainService, serviceNameOf } from '../projects/stacks/stack-layout.js';
import { progressOf } from '../projects/stacks/stack-progress.js';
import { ObjectHolds } from '../core/workflows/object-holds.js';
import { mayHandleFiles } from '../projects/stacks/file-rights.js';
import { missingStack, stackIdOf } from './stack-ref.js';
import { rollbackPointOf } from './apply/updates/checkpoint-record.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { stackDataOf } from './stack-data.js';
import { sharedNetworkOf } from './shared-network.js';
import { chosenRoutesOf, proxyPortsOf } from './stack-routes.js';
import { isAutomaticRestart } from '../instances/core/end-cause.js';
import { isMeantToRun } from '../instances/core/meant-to-run.js';

type States = (service: Service) => Promise<InstanceState | undefined>;

const KINDS = ['network', 'volume', 'instance'] as const;
const STATE_MS = 5_000;

/** A stack is what has the mark of its set, so its status is that of what is there. */
@Injectable()
export class StacksService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
    @Inject(ObjectHolds) private readonly holds: ObjectHolds,
    @PeersOf private readonly peers: Peers,
  ) {}

  async list(caller: Caller): Promise<Stack[]> {
    return this.stacks(caller, caller.allProjects ? '' : `${caller.project}/${STACK_SET_PREFIX}`);
  }

  /** @throws Fault `not-found` */
  async get(caller: Caller, name: string): Promise<Stack> {
    const [stack] = await this.stacks(caller, markPrefix(caller.project, STACK_SET_PREFIX + name));
    if (stack === undefined) throw this.store.readNow((view) => missingStack(view, caller, name));
    return stack;
  }

  /** A stack keeps its layout as long as it has instances. */
  layout(caller: Caller, name: string): Promise<StackLayout> {
    return this.store.read((view) => {
      const services = servicesOf(view, caller.project, STACK_SET_PREFIX + name, {}).filter(({ object }) =>
        mayRequest(view, caller, 'GET', object),
      );
      const isPlain = services.some(({ instance }) => isPlainService(instance));
      const plain = `the stack uses the network of the default profile. To change that, run "incus stack down ${name}", which keeps its volumes`;
      const reason = services.length === 0 ? whyNoNetworks(view, caller) : isPlain ? whyNoNetworks(view, caller) || plain : '';
      const objects = objectsOfStacks(view, markPrefix(caller.project, STACK_SET_PREFIX + name), KINDS);
      const earlier = services.flatMap(({ instance }) => (instance.config['oci.init'] ? [] : [serviceNameOf(instance)]));
      // An apply would remove the keys that an earlier client has written, and restart the services for that.
      const { written } = findStack(view, caller.project, STACK_SET_PREFIX + name) ?? {};
      const hasWrittenPlace = services.some(({ instance }) => hasAppliedLabel(instance.config, name, written));
      return {
        own_networks: reason === '',
        reason,
        exists: objects.some((one) => mayRequest(view, caller, 'GET', one)),
        ...(reason === '' && !hasWrittenPlace && { places_services: true }),
        earlier_services: earlier,
        // Until the schema step deletes this row, a member of 0.5.0 may get the next apply. It replaces a root disk if the keys change back.
        ...(readServerConfig(view)['apply.keep_init'] === 'true' && { keeps_init: true }),
        routes: chosenRoutesOf(view, caller, STACK_SET_PREFIX + name, services),
        route_options: true,
        ...proxyPortsOf(view),
        data: stackDataOf(view, caller, STACK_SET_PREFIX + name, services),
        shared_network: reason === '' ? undefined : sharedNetworkOf(view, caller, services),
      };
    });
  }

  private async stacks(caller: Caller, prefix: string): Promise<Stack[]> {
    const sets = new Map<string, StackObject[]>();
    const isShown = (view: View, one: StackObject): boolean =>
      one.set.startsWith(`${one.project}/${STACK_SET_PREFIX}`) &&
      [bareObject('project', one.project), one].every((object) => mayRequest(view, caller, 'GET', object));
    for (const one of await this.store.read((view) => objectsOfStacks(view, prefix, KINDS).filter((object) => isShown(view, object))))
      sets.set(one.set, [...(sets.get(one.set) ?? []), one]);
    for (const qualified of this.store.readNow(listStacksWithFiles)) {
      const [project = '', set = ''] = qualified.split('/');
      if (sets.has(qualified) || !markPrefix(project, set).startsWith(prefix)) continue;
      if (this.store.readNow((view) => mayHandleFiles(view, { ...caller, project }, set))) sets.set(qualified, []);
    }
    const client = this.requests.clientOf(caller);
    const lost = new Set(this.peers.others().flatMap((node) => (this.peers.isReachable(node) ? [] : node.id)));
    const states: States = async ({ object, instance }) => {
      if (lost.has(instance.nodeId)) return undefined;
      const [answer] = await Promise.allSettled([
        client.get<InstanceState>(objectUrl(object, 'state'), { signal: AbortSignal.timeout(STATE_MS) }),
      ]);
      return answer.status === 'fulfilled' ? answer.value.value : undefined;
    };
    const stacks: Stack[] = [];
    for (const [set, objects] of [...sets].sort(([a], [b]) => (a < b ? -1 : 1))) stacks.push(await this.stackOf(set, objects, states));
    return stacks;
  }

  private async stackOf(qualified: string, objects: readonly StackObject[], states: States): Promise<Stack> {
    const [project = '', set = ''] = qualified.split('/');
    const record = this.store.readNow((view) => findStack(view, project, set));
    const namesOf = (kind: string): string[] =>
      objects.flatMap((one) => (one.kind === kind ? [one.pool === '' ? one.name : `${one.pool}/${one.name}`] : [])).sort();
    const own = this.store.readNow((view) => servicesOf(view, project, set, record?.written ?? {}));
    const shown = own.filter(({ object }) => namesOf('instance').includes(object.name));
    const proxy = ingressSettings(this.store.readNow((view) => readServerConfig(view)));
    const services = await Promise.all(shown.map(async (one) => serviceOf(one, await states(one), proxy)));
    const checkpoint = record && rollbackPointOf(record.checkpoints);
    return {
      id: stackIdOf(record),
      name: set.slice(STACK_SET_PREFIX.length),
      project,
      status: await this.statusOf(record, services),
      services,
      ...(proxy === undefined && services.some(({ urls }) => urls !== undefined) && { proxy_off: true }),
      volumes: namesOf('volume'),
      networks: namesOf('network'),
      config: this.store.readNow((view) => policyOf(view, record?.id ?? 0)),
      revisions: this.store.readNow((view) => listStackRevisions(view, record?.id ?? 0)),
      checkpoint:
        checkpoint === undefined ? null : { snapshot: checkpoint.snapshot, created_at: checkpoint.createdAt, added: checkpoint.added },
    };
  }

  private async statusOf(record: StackRecord | undefined, services: readonly StackService[]): Promise<Stack['status']> {
    const progress = record && progressOf(this.store, this.holds, record.id);
    if (progress !== undefined) return progress;
    if (services.length === 0) return 'Down';
    if (services.every(({ status }) => status === 'Stopped' || status === 'Completed')) return 'Stopped';
    const isWell = ({ status, health }: StackService): boolean =>
      ['Running', 'Ready', 'Completed'].includes(status) && health !== 'unhealthy';
    return services.every(isWell) ? 'Running' : 'Degraded';
  }
}

function serviceOf({ instance }: Service, state: InstanceState | undefined, proxy: IngressSettings | undefined): StackService {
  const { name, config, location, expandedDevices } = instance;
  const exit = state?.status === 'Stopped' ? config[EXIT_STATUS_KEY] : undefined;
  const urls = parseRoutes(config[ROUTES_KEY]).map((route) => routeUrl(route, proxy));
  const end = state?.x_last_end;
  const problem = state?.x_problem;
  const isWaiting = state?.status === 'Stopped' && problem !== undefined && isMeantToRun(instance);
  const isEndShown = end !== undefined && (state?.status === 'Stopped' || isAutomaticRestart(end));
  return {
    name: serviceNameOf(instance),
    instance: name,
    image: config[APPLY_KEYS.image] ?? '',
    location,
    status: isWaiting ? 'Waiting' : exit ? endOf(config, exit) : (state?.status ?? 'Unknown'),
    ...(problem !== undefined && { problem }),
    health: state?.x_health?.status ?? '',
    ports: devicesOfType(expandedDevices, 'proxy').map(([, { listen, connect = '' }]) => `${listen} -> ${connect.split(':').at(-1)}`),
    ...(urls.length > 0 && { urls }),
    ...(isEndShown && { last_end: end }),
  };
}

/** A rename writes the label of the stack too, but no apply removes that one. */
function hasAppliedLabel(config: ConfigMap, stack: string, written: StackRecord['written'] = {}): boolean {
  const applied = written[urlOfMark(config[APPLY_KEYS.set])]?.config;
  return config['placement.label']?.startsWith(stack.slice(0, 56)) === true && applied?.includes('placement.label') !== false;
}

const endOf = (config: ConfigMap, exit: string): string =>
  isBetweenRestarts(config) ? 'Restarting' : exit === '0' ? 'Completed' : 'Failed';

/** @returns Empty if a new stack gets networks of its own. */
function whyNoNetworks(view: View, caller: Caller): string {
  const { project } = caller;
  const [{ config }, network] = [getProject(view, project), { ...bareObject('network', ''), project }];
  const isGranted = effectiveProject(view, project, 'networks') === project && listed(config, SUBNETS_KEY).length > 0;
  if (isRestrictedProject(config) && !isGranted)
    return `project ${quote(project)} cannot have networks. An administrator can set features.networks and ${SUBNETS_KEY}`;
  return mayRequest(view, caller, 'POST', network, collectionUrl(network))
    ? ''
    : 'you may not create networks. Ask an administrator for that right';
}
