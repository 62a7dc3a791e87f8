/** Why a tool of Ceph has failed, if the cause is not its arguments. Each has a different remedy (decision 67). */
export type CephTrouble = 'silent' | 'misconfigured' | 'denied' | 'full';

/** A cluster without authentication works although its clients complain about the keyring. */
const NOT_CONNECTED = /couldn't connect|failed to fetch mon config|error connecting to the cluster/;

/** The tools exit with 1 for most errors, so their text decides. The first match counts. */
const SIGNS: readonly (readonly [CephTrouble, (stderr: string) => boolean])[] = [
  ['silent', (text) => /\(110\)|errno 110|timed out/i.test(text)],
  ['misconfigured', (text) => NOT_CONNECTED.test(text) && /unable to find a keyring|no keyring found|no monitors specified/.test(text)],
  ['misconfigured', (text) => /unable to open config file|error calling conf_read_file/.test(text)],
  ['denied', (text) => /\((1|13)\) |errno (1|13)\]|handle_auth_bad_method|Error EACCES/.test(text)],
  ['full', (text) => /\((28|122)\) /.test(text)],
];

export const troubleIn = (stderr: string): CephTrouble | undefined => SIGNS.find(([, isShown]) => isShown(stderr))?.[0];

export const REMEDIES: Readonly<Record<CephTrouble, string>> = {
  silent: 'See "ceph status"',
  misconfigured: "This server cannot read Ceph's configuration or keyring. Check /etc/ceph",
  denied: 'Ceph denies access. Check the key and the capabilities of the Ceph user',
  full: 'The OSD pool is full. Delete volumes or snapshots, raise its quota, or add OSDs',
};
