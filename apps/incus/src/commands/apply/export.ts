import type { Image } from '@incus/api/images/image.js';
import { APPLY_FIELDS, APPLY_KEYS, type ApplyKind } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { yamlOf } from '../../output/render.js';
import { printWarning } from '../../output/stdio.js';

type Shown = Readonly<Record<string, unknown>> & { readonly name: string; readonly config?: ConfigMap | null };

const IN_PROJECT: readonly (readonly [ApplyKind, url: string])[] = [
  ['address-set', '/1.0/network-address-sets'],
  ['acl', '/1.0/network-acls'],
  ['zone', '/1.0/network-zones'],
  ['network', '/1.0/networks'],
  ['profile', '/1.0/profiles'],
];

const isEmpty = (value: unknown): boolean => !value || (typeof value === 'object' && Object.keys(value).length === 0);

const isSetting = (key: string): boolean => !key.startsWith('volatile.') && !Object.values<string>(APPLY_KEYS).includes(key);

/** Its Compose file describes it, and would refuse one that a different set has created. */
const isOfStack = ({ config }: Shown): boolean => /^[^/]+\/compose\./.test(config?.[APPLY_KEYS.set] ?? '');

/** Writes what a project has as documents that apply without a change. */
export class Export {
  private readonly project: string;
  private readonly leftOut: string[] = [];

  constructor(
    private readonly cli: Cli,
    private readonly client: IncusClient,
  ) {
    this.project = client.project || 'default';
  }

  async text(): Promise<string> {
    const pools = await this.list('/1.0/storage-pools');
    const documents = [documentOf('project', (await this.client.get<Shown>(path`/1.0/projects/${this.project}`)).value)];
    // Pools belong to the server. Their configuration is hidden from those who cannot change them.
    for (const pool of this.project === 'default' ? pools.filter(({ config }) => config) : [])
      documents.push(documentOf('pool', await this.withMembers(pool, path`/1.0/storage-pools/${pool.name}`)));
    for (const [kind, url] of IN_PROJECT)
      for (const one of await this.own(url))
        if (kind !== 'network') documents.push(documentOf(kind, one));
        else if (one['managed'] === true) documents.push(documentOf(kind, await this.withMembers(one, url + path`/${one.name}`)));
    for (const { name: pool } of pools) documents.push(...(await this.volumes(pool)));
    documents.push(...(await this.instances()));
    if (this.leftOut.length > 0) printWarning(`These are left out, because their Compose file describes them: ${this.leftOut.join(', ')}`);
    return documents.join('---\n');
  }

  /** A location is given only where the name does not say which volume is meant. */
  private async volumes(pool: string): Promise<string[]> {
    const volumes = (await this.own(path`/1.0/storage-pools/${pool}/volumes/custom`)).filter(({ name }) => !name.includes('/'));
    const counts = new Map<string, number>();
    for (const { name } of volumes) counts.set(name, (counts.get(name) ?? 0) + 1);
    return volumes.map((one) => documentOf('volume', { ...one, pool, location: counts.get(one.name) === 1 ? '' : one['location'] }));
  }

  /** Without their members, which evacuations and healing change. */
  private async instances(): Promise<string[]> {
    const { value: images } = await this.client.get<Image[]>('/1.0/images', { query: { recursion: 1 } });
    const names = new Map(images.map((image) => [image.fingerprint, this.nameOf(image)]));
    const instances = await this.own('/1.0/instances');
    return instances.map((instance) => {
      const all = instance.config ?? {};
      const base = all['volatile.base_image'] ?? '';
      const config = Object.fromEntries(Object.entries(all).filter(([key]) => !key.startsWith('image.')));
      const state = instance['status'] === 'Stopped' ? 'stopped' : 'running';
      return documentOf('instance', {
        ...instance,
        config,
        state,
        location: '',
        image: all[APPLY_KEYS.image] ?? names.get(base) ?? base,
      });
    });
  }

  /** By its remote if possible, so that the file also applies on a different server. */
  private nameOf({ fingerprint, update_source: source }: Image): string {
    const remote = [...this.cli.config.remotes].find(([, { addr }]) => addr.replace(/\/$/, '') === source?.server);
    return remote === undefined ? fingerprint : `${remote[0]}:${source?.alias}`;
  }

  private async withMembers(object: Shown, url: string): Promise<Shown> {
    const members = (await this.client.isClustered()) ? (object['locations'] as string[]) : [];
    const keys: Record<string, ConfigMap> = {};
    for (const member of members) {
      const config = (await this.client.useTarget(member).get<Shown>(url)).value.config ?? {};
      const own = Object.entries(config).filter(([key]) => isSetting(key) && object.config?.[key] === undefined);
      if (own.length > 0) keys[member] = Object.fromEntries(own);
    }
    return { ...object, member_config: keys };
  }

  /** Without what the project only uses of the default one, and without stacks. */
  private async own(url: string): Promise<Shown[]> {
    const all = (await this.list(url)).map((one) => ({ ...one, project: one['project'] || this.project }));
    const own = all.filter(({ project }) => project === this.project);
    this.leftOut.push(...own.filter((one) => isOfStack(one) && !one.name.includes('/')).map(({ name }) => name));
    return own.filter((one) => !isOfStack(one));
  }

  private async list(url: string): Promise<Shown[]> {
    return (await this.client.get<Shown[]>(url, { query: { recursion: 1 } })).value;
  }
}

function documentOf(kind: ApplyKind, shown: Shown): string {
  const object: Shown = { ...shown, config: Object.fromEntries(Object.entries(shown.config ?? {}).filter(([key]) => isSetting(key))) };
  // No profiles is not the same as the default ones.
  const fields = APPLY_FIELDS[kind].filter((field) => field === 'profiles' || !isEmpty(object[field]));
  const [simple, nested] = [
    fields.filter((field) => typeof object[field] !== 'object'),
    fields.filter((field) => typeof object[field] === 'object'),
  ];
  return `kind: ${kind}\n${['name', ...simple, ...nested].map((field) => yamlOf({ [field]: object[field] }, '{}any')).join('')}`;
}
