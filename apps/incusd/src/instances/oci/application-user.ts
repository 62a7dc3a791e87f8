import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { ConfinedTree } from '@incus/drivers/image/archive/confined-tree.js';
import type { RuntimeConfig } from '@incus/drivers/image/packing/runtime-config.js';

const ACCOUNTS_BYTES_MAX = 4 * 1024 ** 2;

export interface ApplicationUser {
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
  /** Set if `oci.user` changes `HOME`. */
  readonly home?: string;
}

/** The content of the container's `/etc/passwd` and `/etc/group`. */
export interface Accounts {
  readonly passwd: string;
  readonly group: string;
}

type Image = Pick<RuntimeConfig, 'uid' | 'gid' | 'groups' | 'environment' | 'hasOwnHome'>;

/** The user of the command. @throws Fault `invalid` for a name that the container does not have */
export async function applicationUser(config: ConfigMap, image: Image, rootfsPath: string): Promise<ApplicationUser> {
  if (!config['oci.user'] && !config['oci.groups']) return resolveUser(config, image, { passwd: '', group: '' });
  const accounts = await ConfinedTree.use(rootfsPath, async (tree) => {
    const read = async (path: string): Promise<string> => (await tree.readFile(path, ACCOUNTS_BYTES_MAX))?.toString('utf8') ?? '';
    return { passwd: await read('/etc/passwd'), group: await read('/etc/group') };
  });
  return resolveUser(config, image, accounts);
}

const isId = (text: string | undefined): boolean => /^\d+$/.test(text ?? '');

/** Both files have the name first, and the ID third. */
const entriesOf = (file: string): string[][] =>
  file
    .split('\n')
    .map((line) => line.trim().split(':'))
    .filter((fields) => isId(fields[2]));

/** As in Docker: a numeric user needs no entry, and has group 0 then. A given group replaces all groups of the user. */
export function resolveUser(config: ConfigMap, image: Image, accounts: Accounts): ApplicationUser {
  const [users, groups] = [entriesOf(accounts.passwd).filter((fields) => isId(fields[3])), entriesOf(accounts.group)];
  const userOf = (user: string): string[] | undefined =>
    users.find(([name, , id]) => (isId(user) ? Number(id) === Number(user) : name === user));
  const gidOf = (group: string, key: string): number => {
    const id = isId(group) ? group : groups.find(([name]) => name === group)?.[2];
    if (id === undefined) throw invalid(`Group ${quote(group)} of ${key} is not in /etc/group of the container. Use its numeric ID`);
    return Number(id);
  };
  const further = config['oci.groups'] ? config['oci.groups'].split(',').map((group) => gidOf(group.trim(), 'oci.groups')) : [];
  if (!config['oci.user']) {
    const [uid, gid] = [Number(config['oci.uid'] || image.uid), Number(config['oci.gid'] || image.gid)];
    return { uid, gid, groups: [...new Set([...(uid === image.uid ? image.groups : []), ...further])] };
  }
  const [user = '', group] = config['oci.user'].split(':');
  const entry = userOf(user);
  if (entry === undefined && !isId(user))
    throw invalid(`User ${quote(user)} of oci.user is not in /etc/passwd of the container. Use its numeric ID`);
  const [name, , uid = user, ownGid = '0', , home] = entry ?? [];
  const gid = group === undefined ? Number(ownGid) : gidOf(group, 'oci.user');
  const joined =
    group === undefined && name !== undefined ? groups.filter(([, , , members = '']) => members.split(',').includes(name)) : [];
  const all = [...new Set([gid, ...joined.map(([, , id]) => Number(id)), ...further])];
  // An image without a HOME of its own gets the home of its user. Any other value was chosen, and stays.
  const current = config['environment.HOME'] ?? image.environment['HOME'];
  const isOfUser =
    image.hasOwnHome !== true && current === image.environment['HOME'] && current === (userOf(String(image.uid))?.[5] ?? '/');
  const isChosen = current !== undefined && !isOfUser;
  return { uid: Number(uid), gid, groups: all, ...(isChosen ? {} : { home: home || '/' }) };
}
