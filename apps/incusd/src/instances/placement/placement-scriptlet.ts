import { Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { cpuCount, parseCpuLimit } from '@incus/api/instances/instance-limits.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { findNodeById, listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ScriptError } from '@incus/scheduler/starlark/script-error.js';
import { Scriptlet } from '@incus/scheduler/starlark/scriptlet.js';
import { fromData, type HostCall, quoted, textOf, type Value } from '@incus/scheduler/starlark/values.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isKeptReady } from '@incus/api/instances/lifetime.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { devicesOfType } from '../core/device-selectors.js';

export const SCRIPTLET_KEY = 'instances.placement.scriptlet';
const FUNCTION = 'instance_placement';
const PARAMETERS = ['request', 'candidate_members'];

/** The functions that a scriptlet may call, with the API path that answers each. `%s`: its arguments, in this order. */
const QUESTIONS: Readonly<Record<string, { readonly arguments: readonly string[]; readonly path: (args: readonly string[]) => string }>> = {
  get_cluster_member_resources: { arguments: ['member_name'], path: () => '/1.0/resources' },
  get_cluster_member_state: { arguments: ['member_name'], path: ([name = '']) => `/1.0/cluster/members/${encodeURIComponent(name)}/state` },
  get_project: { arguments: ['name'], path: ([name = '']) => `/1.0/projects/${encodeURIComponent(name)}` },
  get_cluster_members: { arguments: ['group'], path: () => '/1.0/cluster/members?recursion=1' },
  get_instances: { arguments: ['project', 'location'], path: ([project = '']) => instancesPath(project) },
  get_instances_count: { arguments: ['project', 'location', 'pending'], path: ([project = '']) => instancesPath(project) },
};
const OWN_FUNCTIONS = ['log_info', 'log_warn', 'log_error', 'set_target', 'get_instance_resources'];
const FUNCTIONS = [...OWN_FUNCTIONS, ...Object.keys(QUESTIONS)];

/** Fields of API objects that are maps, so the scriptlet reads them by key. */
const MAPS = new Set(['config', 'devices', 'expanded_config', 'expanded_devices', 'storage_pools']);

/** The error in a scriptlet; undefined if it is valid. */
export function placementScriptletError(source: string): string | undefined {
  try {
    Scriptlet.compile(source, FUNCTIONS).requireFunction(FUNCTION, PARAMETERS);
    return undefined;
  } catch (error) {
    if (error instanceof ScriptError) return error.message;
    throw error;
  }
}

/** The instance to place, with its profiles applied. */
export interface PlacementRequest {
  readonly reason: 'new' | 'evacuation' | 'relocation' | 'rebalance';
  readonly project: string;
  readonly name: string;
  readonly type: string;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** Runs the operator's placement scriptlet (`instances.placement.scriptlet`), if one is set. */
@Injectable()
export class PlacementScriptlet {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  get isSet(): boolean {
    return this.source !== '';
  }

  /**
   * @param candidates Names of the suitable members, best first.
   * @returns One of them; undefined if there is no scriptlet, or it makes no choice. @throws Fault `internal`
   */
  async choose(request: PlacementRequest, candidates: readonly string[]): Promise<string | undefined> {
    if (!this.isSet) return undefined;
    try {
      return await this.run(Scriptlet.compile(this.source, FUNCTIONS), request, candidates);
    } catch (error) {
      throw new Fault('internal', `Failed instance placement scriptlet: ${messageOf(error)}`, {}, { cause: error });
    }
  }

  private get source(): string {
    return serverConfigNow(this.store)[SCRIPTLET_KEY] ?? '';
  }

  private async run(scriptlet: Scriptlet, request: PlacementRequest, candidates: readonly string[]): Promise<string | undefined> {
    const members = await this.ask<ClusterMember[]>(this.thisMember.name, '/1.0/cluster/members?recursion=1');
    const shown = candidates.flatMap((name) => members.filter((member) => member.server_name === name));
    const given = new Map([
      ['request', valueOf(request)],
      ['candidate_members', valueOf(shown)],
    ]);
    let target: string | undefined;
    const setTarget = (name: string): Value => {
      if (!candidates.includes(name)) throw new ScriptError(`Invalid member name: ${name}`);
      target = name;
      return null;
    };
    const work = scriptlet.call(FUNCTION, given);
    let step = work.next();
    while (step.done !== true) step = work.next(await this.answer(step.value, request, setTarget));
    if (step.value !== null) throw new ScriptError(`Failed with unexpected return value: ${quoted(step.value)}`);
    return target;
  }

  private async answer(call: HostCall, request: PlacementRequest, setTarget: (name: string) => Value): Promise<Value> {
    const { name, args } = call;
    const question = QUESTIONS[name];
    if (question !== undefined) return this.answerFromApi(question, argumentsOf(call, question.arguments));
    if (name === 'set_target') return setTarget(argumentsOf(call, ['member_name'])[0] ?? '');
    if (name === 'get_instance_resources') return valueOf(resourcesOf(request));
    const text = `Instance placement scriptlet: ${args.map(textOf).join('')}`;
    this.log[name === 'log_info' ? 'info' : name === 'log_warn' ? 'warn' : 'error'](text);
    return null;
  }

  private async answerFromApi(question: (typeof QUESTIONS)[string], args: readonly string[]): Promise<Value> {
    const [first = '', location = ''] = args;
    const isAboutMember = question.arguments[0] === 'member_name';
    const data = await this.ask<unknown>(isAboutMember ? first : this.thisMember.name, question.path(args));
    if (question.arguments[0] === 'group')
      return valueOf((data as ClusterMember[]).filter(({ groups }) => first === '' || groups.includes(first)));
    if (question.arguments[1] !== 'location') return valueOf(data);
    const there = (data as readonly Instance[]).filter((one) => (location === '' || one.location === location) && !isKeptReady(one.config));
    return valueOf(question.arguments.length === 3 ? there.length : there);
  }

  /** This member is queried through the API like any other. */
  private ask<T>(member: string, path: string): Promise<T> {
    const node = this.store.readNow((view) =>
      member === this.thisMember.name ? findNodeById(view, this.thisMember.id) : listNodes(view).find(({ name }) => name === member),
    );
    if (node === undefined) throw new ScriptError(`Invalid member name: ${member}`);
    return this.peers.ask<T>(node, { method: 'GET', path });
  }
}

const instancesPath = (project: string): string =>
  `/1.0/instances?recursion=1&${project === '' ? 'all-projects=true' : `project=${encodeURIComponent(project)}`}`;

const valueOf = (data: unknown): Value => fromData(data, (path) => path.some((field) => MAPS.has(field)));

/** Reads positional and keyword arguments. */
function argumentsOf({ name, args, named }: HostCall, names: readonly string[]): string[] {
  const unknown = [...named.keys()].find((key) => !names.includes(key));
  if (unknown !== undefined) throw new ScriptError(`${name}: unexpected keyword argument "${unknown}"`);
  if (args.length > names.length) throw new ScriptError(`${name}: got ${args.length} arguments, want at most ${names.length}`);
  return names.map((one, index) => textOf(args[index] ?? named.get(one) ?? ''));
}

/** The resources that the instance's limits allow; 0: no limit is set. */
function resourcesOf({ config, devices }: PlacementRequest): Readonly<Record<string, number>> {
  const root = devicesOfType(devices, 'disk').find(([, disk]) => disk['path'] === '/');
  return {
    cpu_cores: cpuCount(parseCpuLimit(config['limits.cpu'])) ?? 0,
    memory_size: parseByteSize(config['limits.memory'] ?? ''),
    root_disk_size: parseByteSize(root?.[1]['size'] ?? ''),
  };
}
