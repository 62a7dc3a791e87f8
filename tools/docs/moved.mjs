/**
 * Where released addresses of the manual lead today. Names are below `docs/`, without `.md`; `index` is the README.
 * A moved page takes its anchors along. A heading that was renamed, or went to a different page, needs its own line: `'page#old': 'group/page#new'`.
 * @type {Readonly<Record<string, string>>}
 */
export const MOVED = {
  'reference/configuration#changed-defaults': 'changelog#060',
  'reference/older-releases': 'changelog',
  'reference/older-releases#which-sections-apply': 'changelog',
  'reference/older-releases#new-in-050': 'changelog#050',
  'reference/older-releases#security-fixes-in-050': 'changelog#050',
  'reference/older-releases#clusters-and-backups-in-050': 'changelog#050',
  'reference/older-releases#stacks-in-050': 'changelog#050',
  'reference/older-releases#stacks-on-an-upgraded-server': 'changelog#the-services-of-a-stack-stay-together',
  'reference/older-releases#runs-and-egress-lists-in-050': 'changelog#050',
  'reference/older-releases#clients-in-050': 'changelog#050',
  'reference/older-releases#hosts-in-040': 'changelog#040',
  'reference/older-releases#containers-in-040': 'changelog#040',
  'reference/older-releases#clients-in-040': 'changelog#040',
  'reference/older-releases#clients-in-030': 'changelog#030',
  'reference/older-releases#instances-in-030': 'changelog#030',
  'reference/older-releases#custom-volumes-in-030': 'changelog#030',
  'reference/older-releases#storage-and-clusters-in-030': 'changelog#030',
  'reference/older-releases#restricted-projects-in-030': 'changelog#030',
  'reference/older-releases#apply-and-compose-in-030': 'changelog#030',
  'reference/older-releases#networks-in-030': 'changelog#030',
  'reference/older-releases#while-older-members-remain': 'changelog#releases-before-050-need-a-stop',
  'reference/older-releases#instances-that-an-older-release-started': 'changelog#restart-the-instances-that-040-started',
  'reference/older-releases#cpus-of-vms-during-an-upgrade-from-010': 'changelog#releases-before-050-need-a-stop',
  'reference/older-releases#images-from-020': 'changelog#030',
  'start/upgrading#scripts-keep-working': 'changelog',
  'protection/all-servers-lost#recover': 'protection/all-servers-lost#recover-a-server',
};
