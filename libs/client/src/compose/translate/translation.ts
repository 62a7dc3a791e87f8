import { messageOf } from '@incus/base/fault.js';
import { ociFilesError } from '@incus/api/instances/oci-files.js';
import { type ApplyObject, bareObject } from '@incus/api/server/apply.js';
import { SERVICE_KEY, SHARED_NETWORK_KEY } from '@incus/api/server/stack.js';
import { instanceNameError } from '@incus/api/values/names.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Described } from '../described.js';
import type { YamlValue } from '../yaml-value.js';
import { type Dependency, dependenciesOf, depthsOf } from './dependencies.js';
import { hostDevices } from './host-devices.js';
import { imageOf } from './image.js';
import { initKeys } from './init-keys.js';
import { given, prefixed, unknownKeys } from './known-keys.js';
import { limitKeys } from './limit-keys.js';
import { mountsOf } from './mounts.js';
import { attachmentsOf, networkOf, type StackNetwork } from './networks.js';
import { connectionOf } from './nics.js';
import { type Placed, placementKeys } from './placement.js';
import { processKeys } from './process-keys.js';
import { securityKeys } from './security-keys.js';
import { grantedFiles } from './sent-files.js';
import { isScaledToZero, requireSupportedKeys } from './service-keys.js';
import { deviceName, instanceName, servicesOf, type Stack } from './stack.js';
import { type StackVolume, volumeOf } from './volumes.js';
import { withAllowedKeys } from './restricted-keys.js';
import { routersOf, withServiceRoutes } from './routes/service-routes.js';

const TOP_KEYS = ['version', 'name', 'services', 'volumes', 'networks', 'secrets', 'configs'];

/** Turns a loaded Compose project into networks, volumes and instances. */
export class Translation {
  private readonly described = new Map<string, Described>();
  private readonly volumes = new Map<string, StackVolume | undefined>();
  private readonly networks = new Map<string, StackNetwork | undefined>();
  private readonly dependencies = new Map<string, ReadonlyMap<string, Dependency>>();
  /** All are reported together. */
  private readonly problems = new Set<string>();

  constructor(private readonly stack: Stack) {}

  /** @throws Error that names every problem, with its file and line */
  async objects(): Promise<Described[]> {
    const { stack, problems } = this;
    for (const problem of unknownKeys(stack.root, TOP_KEYS)) problems.add(problem);
    this.addResources();
    for (const [key, service] of servicesOf(stack))
      this.dependencies.set(key, this.attempt(() => dependenciesOf(service, stack)) ?? new Map());
    const depths = depthsOf(this.dependencies);
    const instances: (Placed & Described)[] = [];
    const routers = this.attempt(() => routersOf(stack)) ?? [];
    for (const [key, service] of servicesOf(stack)) {
      const image = await imageOf(service, stack).catch((error: unknown) => void problems.add(messageOf(error)));
      const placed = this.attempt(() => this.instance(key, service, depths.get(key) ?? 0));
      if (placed === undefined) continue;
      const object = { ...placed.object, ...image, config: placed.object.config };
      instances.push({ ...placed, object, origin: service, ...this.attempt(() => withServiceRoutes(key, object, routers, stack)) });
    }
    const placement = placementKeys(instances, stack);
    for (const { object, origin, offers } of instances)
      this.add({ ...object, config: { ...placement.get(object.name), ...object.config } }, origin, { offers });
    if (problems.size > 0) throw new Error(`Nothing was changed:\n${[...problems].join('\n').replace(/^/gm, '  ')}`);
    return [...this.described.values()];
  }

  private attempt<T>(work: () => T): T | undefined {
    try {
      return work();
    } catch (error) {
      this.problems.add(messageOf(error));
      return undefined;
    }
  }

  /** Several keys can name one volume. */
  private add(object: ApplyObject, origin: YamlValue, more: Pick<Described, 'fill' | 'update' | 'offers'> = {}): void {
    const id = [object.kind, object.pool, object.name].join('/');
    const other = this.described.get(id);
    if (other === undefined) this.described.set(id, { object, origin, ...more });
    else if (JSON.stringify(other.object) !== JSON.stringify(object))
      this.problems.add(
        origin.problem(`its ${object.kind} would be named ${quote(object.name)}, like that of ${other.origin.place}. Rename one`),
      );
  }

  private addResources(): void {
    const { stack } = this;
    for (const [key, value] of stack.root.get('volumes').entries()) {
      const volume = this.attempt(() => volumeOf(stack, key, value));
      this.volumes.set(key, volume);
      if (volume !== undefined && 'object' in volume && !volume.isExternal) this.add(volume.object, value);
    }
    const declared = stack.root.get('networks');
    for (const key of new Set([...servicesOf(stack).values()].flatMap((service) => [...attachmentsOf(service).keys()]))) {
      if (key !== 'default' && !declared.entries().has(key)) continue;
      const network = this.attempt(() => networkOf(stack, key));
      this.networks.set(key, network);
      if (network?.object !== undefined) this.add(network.object, declared.get(key));
    }
  }

  private instance(key: string, service: YamlValue, depth: number): Placed {
    const { stack } = this;
    const [name, own] = [instanceName(stack, key), service.get('x-incus')];
    this.attempt(() => requireSupportedKeys(service));
    if (!/^[\w.-]+$/.test(key)) service.fail('the name of a service has only letters, digits, ".", "_" and "-"');
    if (instanceNameError(name) !== undefined)
      service.fail(`the name becomes that of an instance, so it has only letters, digits and dashes. ${stack.layout.reason}`);
    const profiles = own.get('profiles').isGiven ? own.get('profiles').texts() : ['default'];
    const connection = this.attempt(() => connectionOf(key, service, stack, this.networks, profiles.includes('default')));
    const mounts = [...(this.attempt(() => mountsOf(key, stack, this.volumes)) ?? [])];
    for (const [, { volume, fill, update }] of mounts) if (volume !== undefined) this.add(volume, service, { fill, update });
    const files = [...mounts.flatMap(([, { file }]) => file ?? []), ...(this.attempt(() => grantedFiles(service, stack)) ?? [])];
    const filesText = files.length === 0 ? '' : JSON.stringify(files.sort((a, b) => (a.path < b.path ? -1 : 1)));
    const filesError = ociFilesError(filesText);
    if (filesError !== undefined) service.fail(`its secrets, configs and mounted files cannot be sent. ${filesError}`);
    const config = {
      // After a reboot, too, a service starts after those that it depends on.
      ...(depth === 0 ? {} : { 'boot.autostart.priority': String(-depth), 'boot.stop.priority': String(depth) }),
      ...prefixed('user.', service.get('labels').textMap()),
      ...this.attempt(() => processKeys(service, stack)),
      ...this.attempt(() => initKeys(key, service, stack)),
      ...this.attempt(() => securityKeys(service, stack)),
      ...this.attempt(() => limitKeys(service, stack)),
      ...connection?.config,
      ...given({
        'oci.files': filesText,
        [SERVICE_KEY]: key,
        [SHARED_NETWORK_KEY]: stack.layout.shared_network !== undefined && 'true',
        'backups.volumes': 'stack',
      }),
    };
    const devices = {
      ...connection?.devices,
      ...Object.fromEntries(mounts.flatMap(([path, { disk }]) => (disk === undefined ? [] : [[deviceName(stack, 'disk', path), disk]]))),
      ...hostDevices(service.get('devices'), stack),
      ...own.get('devices').textMaps(),
    };
    const fixed = { type: 'container', restart: true, exclusive: true };
    return {
      object: {
        ...bareObject('instance', name),
        ...fixed,
        config: { ...withAllowedKeys(config, service, stack), ...own.get('config').textMap() },
        devices,
        profiles,
        state: this.stateOf(key, service),
        ...this.orderOf(key),
      },
      bridges: connection?.bridges ?? [],
    };
  }

  private stateOf(key: string, service: YamlValue): string {
    if (isScaledToZero(service)) return 'stopped';
    return [...this.dependencies.values()].some((others) => others.get(key)?.condition === 'completed') ? 'once' : 'running';
  }

  private orderOf(key: string): Pick<ApplyObject, 'depends_on' | 'waits_for' | 'restarts_with'> {
    const { stack } = this;
    const all = [...(this.dependencies.get(key) ?? [])]
      .filter(([other]) => !isScaledToZero(stack.root.get('services').get(other)))
      .map(([other, dependency]) => ({ name: instanceName(stack, other), ...dependency }));
    return {
      depends_on: all.map(({ name }) => name),
      waits_for: Object.fromEntries(all.map(({ name, condition }) => [name, condition])),
      restarts_with: all.filter(({ restarts }) => restarts).map(({ name }) => name),
    };
  }
}
