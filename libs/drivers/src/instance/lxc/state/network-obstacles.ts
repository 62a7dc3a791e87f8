/** What a guest has in its network that CRIU would save without a complaint, and then not restore. */
import { ifPresent } from '../../../host/files/if-present.js';
import { readFile } from '../../../host/lanes/files.js';

const MULTICAST = 'it has joined a multicast group';

/** Files of `/proc/PID/net`, with a line that gives the reason. IPv4 addresses and sockets are in the little-endian order of the kernel. */
const SIGNS: readonly (readonly [file: string, line: RegExp, reason: string])[] = [
  // Not in the state TIME_WAIT.
  ['tcp6', /^ *\d+: 000080FE\w+:\w+ \S+ (?!06)/m, 'it has a TCP socket on a link-local IPv6 address'],
  // The kernel itself joins those of all hosts and routers, and one for each address.
  ['igmp', /^\t+(?!010000E0)[0-9A-F]{8} /m, MULTICAST],
  ['igmp6', / (?!ff0[125]0{27}[12] |ff020{19}1ff)ff[0-9a-f]{30} /, MULTICAST],
  ['fib_trie', /^Id (?!253:)\d+:\n +[+|]/m, 'it has routes outside of the main table'],
];

export async function networkObstacle(pid: number): Promise<string | undefined> {
  const texts = await Promise.all(SIGNS.map(([file]) => ifPresent(readFile(`/proc/${pid}/net/${file}`, 'utf8'))));
  return SIGNS.find(([, line], index) => line.test(texts[index] ?? ''))?.[2];
}
