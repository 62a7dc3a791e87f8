import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { type ApplyObject, bareObject } from '@incus/api/server/apply.js';
import { readComposeEnvironment } from '../../../input/environment-file.js';
import { quoted } from '../../../output/go-text.js';
import { printWarning } from '../../../output/stdio.js';
import type { Described, Input } from '../documents.js';
import { nameOfPath } from '../input-files.js';
import { type YamlSource, YamlValue } from '../yaml-value.js';
import type { ComposeHost } from './host.js';
import { requireKnownKeys, unknownKeys } from './known-keys.js';
import { mountDevices } from './mounts.js';
import { portDevices } from './ports.js';
import { CONFIG_KEYS, serviceConfig } from './service-keys.js';
import { Variables } from './variables.js';

/** `expose` only documents ports, and every application container has an init. */
const SERVICE_KEYS = [...CONFIG_KEYS, 'image', 'container_name', 'depends_on', 'ports', 'volumes', 'tmpfs', 'expose', 'init'];

const ADVICE = {
  build: 'Build the image elsewhere, push it to a registry, and name it with "image"',
  networks: 'Services use the network of the default profile. For other NICs, use x-incus.devices',
  secrets: 'Use env_file, or mount the file',
  configs: 'Mount the file',
  hostname: 'The host name is the name of the service',
};

export const isCompose = (root: YamlValue): boolean => root.kind === 'map' && root.entries().has('services') && !root.entries().has('kind');

/** Turns a Compose file into instances and volumes. @param set Empty: named as Compose names its project. @throws Error */
export async function readCompose(source: YamlSource, host: ComposeHost, set: string): Promise<Input> {
  const directory = resolve(existsSync(source.file) ? dirname(source.file) : '.');
  const variables = variablesOf(directory);
  const root = new YamlValue({ ...source, expand: (text) => variables.expand(text) });
  const name = set || variables.get('COMPOSE_PROJECT_NAME') || root.get('name').text() || nameOfPath(directory).toLowerCase();
  const described = await new Translation(root, name, { ...host, directory, variables }).objects();
  if (variables.unset.size > 0)
    printWarning(`${source.file}: these variables are not set, and count as empty: ${[...variables.unset].join(', ')}`);
  // Documents in the same directory are a different set, which pruning this one must leave alone.
  return { set: `compose.${name}`, described };
}

/** The environment wins over `.env`. */
function variablesOf(directory: string): Variables {
  const [file, own] = [join(directory, '.env'), new Variables(new Map()).with(Object.entries(process.env))];
  return existsSync(file) ? own.with(readComposeEnvironment(file, (text, earlier) => own.with(earlier).expand(text))) : own;
}

interface Context extends ComposeHost {
  readonly directory: string;
  readonly variables: Variables;
}

class Translation {
  private readonly services: ReadonlyMap<string, YamlValue>;
  private readonly volumes = new Map<string, ApplyObject>();
  private readonly depths = new Map<string, number>();
  /** All are reported together. */
  private readonly problems: string[] = [];

  constructor(
    private readonly root: YamlValue,
    private readonly set: string,
    private readonly context: Context,
  ) {
    this.services = root.get('services').entries();
  }

  async objects(): Promise<Described[]> {
    const { root, services, problems } = this;
    const described: Described[] = [];
    const add = async (origin: YamlValue, make: () => Promise<ApplyObject | undefined> | ApplyObject | undefined): Promise<void> => {
      try {
        const object = await make();
        if (object !== undefined) described.push({ object, origin });
      } catch (error) {
        problems.push(messageOf(error));
      }
    };
    problems.push(...unknownKeys(root, ['version', 'name', 'services', 'volumes'], ADVICE));
    for (const [key, value] of root.get('volumes').entries()) await add(value, () => this.volume(key, value));
    for (const [key, value] of services) await add(value, () => this.instance(key, value));
    if (problems.length > 0) throw new Error(`Nothing was changed:\n${problems.join('\n').replace(/^/gm, '  ')}`);
    return described;
  }

  /** @returns Undefined for an external volume, which has to exist. */
  private volume(key: string, value: YamlValue): ApplyObject | undefined {
    const [own, isExternal] = [value.get('x-incus'), value.get('external').flag()];
    const name = value.get('name').text() || (isExternal ? key : `${this.set}_${key}`);
    const pool = own.get('pool').text() || this.context.pool;
    const volume = { ...bareObject('volume', name), pool, config: own.get('config').textMap(), exclusive: true };
    this.volumes.set(key, volume);
    requireKnownKeys(value, ['name', 'external', 'driver']);
    requireKnownKeys(own, ['pool', 'config']);
    if (!['', 'local'].includes(value.get('driver').text())) value.get('driver').fail('only the driver "local" is supported');
    if (pool === '') value.fail('the default profile has no root disk, so the volume has no pool. Set x-incus.pool');
    return isExternal ? undefined : volume;
  }

  private async instance(key: string, service: YamlValue): Promise<ApplyObject> {
    const { context, set, volumes } = this;
    const [image, own] = [service.get('image'), service.get('x-incus')];
    requireKnownKeys(service, SERVICE_KEYS, ADVICE);
    requireKnownKeys(own, ['config', 'devices', 'profiles']);
    if (image.text() === '') service.fail('the service has no image');
    if (!/^[A-Za-z]([-A-Za-z0-9]*[A-Za-z0-9])?$/.test(key))
      service.fail('the name becomes that of an instance, so it has only letters, digits and dashes, and begins with a letter');
    const alias = service.get('container_name');
    if (![key, ''].includes(alias.text()))
      printWarning(alias.problem(`the instance is named ${quoted(key)}, by which other services reach it`));
    const depth = this.depthOf(key);
    const config = {
      ...(context.needsOneMember ? { 'placement.label': set, 'placement.policy': 'together', 'placement.enforcement': 'required' } : {}),
      // After a reboot, too, a service starts after those that it depends on.
      ...(depth === 0 ? {} : { 'boot.autostart.priority': String(-depth), 'boot.stop.priority': String(depth) }),
      ...serviceConfig(service, context),
      ...own.get('config').textMap(),
    };
    return {
      ...bareObject('instance', key),
      ...{ type: 'container', image: image.text(), state: 'running', restart: true, exclusive: true, config },
      source: await context.sourceOf(image.text()).catch((error: unknown) => image.fail(messageOf(error))),
      devices: {
        ...portDevices(service.get('ports')),
        ...mountDevices(service, { ...context, volumes }),
        ...own.get('devices').textMaps(),
      },
      profiles: own.get('profiles').kind === 'missing' ? ['default'] : own.get('profiles').texts(),
      depends_on: this.dependencies(service),
    };
  }

  private dependencies(service: YamlValue): string[] {
    const value = service.get('depends_on');
    for (const entry of value.kind === 'map' ? value.entries().values() : []) {
      requireKnownKeys(entry, ['condition']);
      const condition = entry.get('condition');
      if (!['', 'service_started', 'service_healthy'].includes(condition.text())) condition.fail(`${condition.text()} is not supported`);
    }
    const names = value.kind === 'map' ? [...value.entries().keys()] : value.texts();
    const unknown = names.find((name) => !this.services.has(name));
    return unknown === undefined ? names : value.fail(`there is no service ${quoted(unknown)}`);
  }

  /** The length of the longest chain of dependencies. The server reports circles. */
  private depthOf(key: string): number {
    const [known, service] = [this.depths.get(key), this.services.get(key)];
    if (known !== undefined || service === undefined) return known ?? 0;
    this.depths.set(key, 0);
    const depth = Math.max(0, ...this.dependencies(service).map((name) => this.depthOf(name) + 1));
    this.depths.set(key, depth);
    return depth;
  }
}
