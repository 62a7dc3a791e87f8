/**
 * After `nft flush ruleset`, nothing would stand between a bridge's guests and the host, the LAN or other networks. So a chain marks
 * each frame to the bridge's own address, and a tc filter on the bridge drops those without the mark.
 */
import { run, runOk } from '../../host/programs/process.js';
import { assemble, AT, hasMac, step } from './classic-bpf.js';
import { chain, dropChains, NFT_TABLE } from './nft-network.js';
import { ownRules } from './own-rules.js';

const SEEN_MARK = 0x800;

const ownerOf = (bridge: string): string => `the guard of bridge "${bridge}"`;
const clearLines = (bridge: string): string[] => dropChains('bridge', [`seen.${bridge}`]);

/** Safe to repeat. @throws Fault */
export async function guardBridge(bridge: string, hwaddr: string): Promise<void> {
  const marking = chain(`seen.${bridge}`, 'filter hook input priority -300', [
    `ether daddr ${hwaddr} meta mark set meta mark | ${SEEN_MARK}`,
  ]);
  const lines = [...clearLines(bridge), `table bridge ${NFT_TABLE} {`, ...marking, '}'];
  await ownRules.write({ owner: ownerOf(bridge), script: `${lines.join('\n')}\n` });
  const program = assemble([
    ...hasMac(AT.toMac, hwaddr, { no: 'pass' }),
    step('word', AT.mark),
    step('hasBits', SEEN_MARK, { no: 'drop' }),
  ]);
  // The queue may exist. If it cannot be added, the next command fails.
  await run(['tc', 'qdisc', 'add', 'dev', bridge, 'ingress']);
  await runOk(['tc', 'filter', 'replace', 'dev', bridge, ...'ingress pref 117 handle 1 bpf direct-action bytecode'.split(' '), program]);
}

/** The filter goes with the interface. */
export const unguardBridge = (bridge: string): Promise<void> => ownRules.remove([ownerOf(bridge)], `${clearLines(bridge).join('\n')}\n`);
