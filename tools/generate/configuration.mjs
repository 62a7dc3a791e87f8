/** Writes docs/reference/configuration.md from what `GET /1.0/metadata/configuration` answers: the validation tables and their descriptions. */
import 'reflect-metadata';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { configurationMetadata } from '../../apps/incusd/dist/daemon/metadata/config-metadata.js';
import { networkTypes } from '../../libs/drivers/dist/network/registry.js';
import { STORAGE_DRIVERS } from '../../libs/drivers/dist/storage/registry.js';

/**
 * @typedef {ReturnType<typeof configurationMetadata>['configs'][string][string]} Group
 * @typedef {Group['keys'][number][string]} Key
 * @typedef {[name: string, key: Key]} Row
 * @typedef {[title: string, entity: string, note: string]} Section
 */

const root = join(import.meta.dirname, '../..');
const { configs } = configurationMetadata();
/** The sections of `dir` come first, and explain what all drivers have in common. */
const otherDrivers = [...STORAGE_DRIVERS.values()].filter(({ name }) => name !== 'dir');

/** @type {Record<string, string>} */
const COMMANDS = {
  server: 'incus config set KEY=VALUE',
  instance: 'incus config set INSTANCE KEY=VALUE',
  ...Object.fromEntries(networkTypes().map(({ name }) => [`network_${name}`, 'incus network set NETWORK KEY=VALUE'])),
  network_zone: 'incus network zone set ZONE KEY=VALUE',
  storage_dir: 'incus storage set POOL KEY=VALUE',
  storage_volume_dir: 'incus storage volume set POOL VOLUME KEY=VALUE',
  storage_bucket_dir: 'incus storage bucket set POOL BUCKET KEY=VALUE',
  project: 'incus project set PROJECT KEY=VALUE',
  cluster: 'incus cluster set MEMBER KEY=VALUE',
  cluster_group: 'incus cluster group set GROUP KEY=VALUE',
};

/**
 * The most used come first.
 * @type {readonly Section[]}
 */
const SECTIONS = [
  [
    'Instances and profiles',
    'instance',
    'A key in a profile applies to every instance that uses it. Keys with "yes" under "Live" also change running instances; others take effect at the next start. A restore rewinds content, and [does not weaken policy](../protection/snapshots.md#content-and-policy).',
  ],
  ['Limits of processes', 'kernel', 'Also keys of instances. The value is a number, `unlimited`, or two of them as `SOFT:HARD`.'],
  ['Devices', 'devices', 'Options of the devices of instances and profiles: `incus config device add INSTANCE NAME TYPE KEY=VALUE`.'],
  ...networkTypes().map(({ name, title }) => /** @type {Section} */ ([title, `network_${name}`, ''])),
  ['Network zones', 'network_zone', ''],
  ['Storage pools: dir', 'storage_dir', 'Keys that begin with `volume.` are defaults for new volumes.'],
  ...otherDrivers.map(({ name }) => /** @type {Section} */ ([`Storage pools: ${name}`, `storage_${name}`, ''])),
  ['Custom volumes', 'storage_volume_dir', 'The same for all storage drivers. Some have more:'],
  ...otherDrivers
    .filter(({ volumeKeys }) => Object.keys(volumeKeys.rules).length > 0)
    .map(({ name }) => /** @type {Section} */ ([`Custom volumes: ${name}`, `storage_volume_${name}`, ''])),
  [
    'Buckets',
    'storage_bucket_dir',
    'The same for all storage drivers. On local pools, a [bucket](../storage/buckets.md) also takes the `block.*`, `btrfs.*`, `lvm.*` and `zfs.*` keys of a custom volume.',
  ],
  ['Projects', 'project', 'Restrictions apply while `restricted` is `true`.'],
  ['Cluster members', 'cluster', ''],
  ['Cluster groups', 'cluster_group', 'See [CPU models](../instances/vm-cpus.md#cpu-models).'],
  [
    'Server',
    'server',
    'Changes take effect at once. Keys with the scope "member" are set on each member of a cluster: add `--target MEMBER`.',
  ],
];

/** @param {string} text */
const cell = (text) => text.replaceAll('|', '\\|').replaceAll('\n', ' ');
/** @param {Group} group */
const rowsOf = ({ keys }) => keys.flatMap((entry) => Object.entries(entry));
/** @type {(a: Row, b: Row) => number} */
const byName = ([a], [b]) => (a < b ? -1 : 1);

/** Objects whose keys tenants can set. */
const OF_TENANTS = /^(instance|kernel|devices|network_ovn|network_zone|storage_(volume|bucket)_.*)$/;

/** @param {Key} key */
const forTenants = ({ x_restricted: by }) => (by === undefined ? 'safe' : by.map((name) => `\`${name}\``).join(', ') || 'no');

/** @param {readonly Row[]} keys @param {string} entity */
function table(keys, entity) {
  const hasTenants = OF_TENANTS.test(entity);
  const [hasScope, hasLive] = [keys.some(([, key]) => key.scope !== undefined), keys.some(([, key]) => key.liveupdate !== undefined)];
  const extra = hasScope ? ['Scope'] : hasLive ? ['Live'] : [];
  /** @param {Key} key */
  const valueOf = (key) => (hasScope ? [key.scope === 'local' ? 'member' : 'cluster'] : hasLive ? [key.liveupdate] : []);
  const hasRole = keys.some(([, key]) => key.x_role !== undefined);
  const head = [
    'Key',
    'Type',
    'Default',
    ...extra,
    ...(hasRole ? ['Role'] : []),
    ...(hasTenants ? ['Tenants'] : []),
    'Secret',
    'Description',
  ];
  const rows = keys.map(([name, key]) => [
    `\`${name}\``,
    key.type,
    cell(key.defaultdesc ?? ''),
    ...valueOf(key),
    ...(hasRole ? [key.x_role] : []),
    ...(hasTenants ? [forTenants(key)] : []),
    key.x_secrecy === 'secret' ? 'yes' : (key.x_secrecy ?? 'no'),
    cell(key.shortdesc),
  ]);
  return [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

/** @param {Section} section */
function section([title, entity, note]) {
  const config = configs[entity];
  if (config === undefined) throw new Error(`The daemon describes no keys for "${entity}": remove the section "${title}"`);
  const groups = Object.entries(config);
  const command = COMMANDS[entity] === undefined ? '' : `\`${COMMANDS[entity]}\`. `;
  const parts =
    entity === 'devices'
      ? groups.map(([name, group]) => `### ${name}\n\n${table(rowsOf(group), entity)}`)
      : [table(groups.flatMap(([, group]) => rowsOf(group)).sort(byName), entity)];
  return [`## ${title}`, `${command}${note}`.trim(), ...parts].filter((part) => part !== '').join('\n\n');
}

const shown = new Set([
  ...SECTIONS.map(([, entity]) => entity),
  ...otherDrivers.flatMap(({ name }) => [`storage_volume_${name}`, `storage_bucket_${name}`]),
]);
const forgotten = Object.keys(configs).filter((entity) => !shown.has(entity));
if (forgotten.length > 0) throw new Error(`tools/generate/configuration.mjs has no section for ${forgotten.join(', ')}`);

const text = `# Configuration keys

Generated by \`npm run gen\` from the tables that the daemon checks values with. Do not edit.

All keys that have an effect. Other keys are refused, or belong to [features that are not available](compatibility.md). Booleans are
\`true\` or \`false\`, sizes are written like \`512MiB\` or \`20GB\`. An empty value unsets a key. Programs get the same list from
\`GET /1.0/metadata/configuration\`.

"Tenants" says what a [restricted project](../instances/projects-and-profiles.md#restrictions) needs for a key: nothing ("safe"), one of
the named restrictions, or it cannot allow the key ("no"). Harmless values need nothing. A device may also need
\`restricted.devices.TYPE\`. "Secret" says [who may read the value](../access/security.md#secrets).

${SECTIONS.map(section).join('\n\n')}
`;
writeFileSync(join(root, 'docs/reference/configuration.md'), text);
