import { applyNft, listNft } from '../../host/network/nft.js';
import { SharedLock } from '../../host/shared-lock.js';
import { NFT_TABLE } from './nft-network.js';

/** The chains and sets of one network, NIC, proxy or address set. */
export interface Ruleset {
  /** Identifies it, and names it in messages: `network "incusbr0"`. */
  readonly owner: string;
  /** Replaces all of them from any state. */
  readonly script: string;
}

export interface LostRules {
  readonly owner: string;
  /** Why they could not be written again. Undefined after a repair, and without one. */
  readonly error?: unknown;
}

interface Firewall {
  apply(script: string): Promise<void>;
  list(what: readonly string[]): ReturnType<typeof listNft>;
}

/** By `FAMILY chain NAME` or `FAMILY set NAME`: the number of rules. */
type Contents = ReadonlyMap<string, number>;

interface Written extends Ruleset {
  readonly contents: Contents;
  /** Its table was deleted since. The same transaction may have loaded an old dump, whose chains only look right. */
  isDoubtful: boolean;
}

/**
 * Everything that the daemon has in the host's firewall. All rules are written here, so that they can be compared with the kernel and
 * written again without knowing who needs them (decision 66).
 */
export class OwnRules {
  private readonly written = new Map<string, Written>();
  private readonly lock = new SharedLock();

  constructor(private readonly firewall: Firewall) {}

  /** @throws Fault. The owner then keeps its former rules. */
  write(ruleset: Ruleset): Promise<void> {
    return this.lock.shared(async () => {
      await this.firewall.apply(ruleset.script);
      this.adopt(ruleset);
    });
  }

  /** Records rules that an earlier daemon has written. */
  adopt(ruleset: Ruleset): void {
    this.written.set(ruleset.owner, { ...ruleset, contents: contentsOf(ruleset.script), isDoubtful: false });
  }

  /** @param remove Deletes the rules of these owners from the kernel. */
  remove(owners: readonly string[], remove: string | (() => Promise<void>)): Promise<void> {
    return this.lock.shared(() => {
      for (const owner of owners) this.written.delete(owner);
      return typeof remove === 'string' ? this.firewall.apply(remove) : remove();
    });
  }

  /** Whether one of these chains or sets should exist. */
  hasAny(names: readonly string[]): boolean {
    const asked = new Set(names);
    return [...this.written.values()].some(({ contents }) => [...contents.keys()].some((key) => asked.has(key.split(' ')[2] ?? '')));
  }

  /** Call when the daemon's table was deleted. */
  doubtAll(): void {
    for (const written of this.written.values()) written.isDoubtful = true;
  }

  /** Finds the owners that lack a chain, a set or a rule. @throws Fault if the firewall cannot be read */
  compare(repair: boolean): Promise<LostRules[]> {
    return this.lock.exclusive(async () => {
      if (this.written.size === 0) return [];
      const present = await this.present();
      const lost = [...this.written.values()].filter(
        ({ contents, isDoubtful }) => isDoubtful || [...contents].some(([key, rules]) => (present.get(key) ?? -1) < rules),
      );
      // Rules name address sets, so those come first.
      const hasChains = ({ contents }: Written): number => Number([...contents.keys()].some((key) => key.includes(' chain ')));
      lost.sort((a, b) => hasChains(a) - hasChains(b));
      return repair && lost.length > 0 ? this.restore(lost) : lost.map(({ owner }) => ({ owner }));
    });
  }

  /** One transaction is fastest. If it fails, one owner's rules must not keep those of the others away. */
  private async restore(lost: readonly Written[]): Promise<LostRules[]> {
    for (const written of lost) written.isDoubtful = false;
    try {
      await this.firewall.apply(lost.map(({ script }) => script).join(''));
      return lost.map(({ owner }) => ({ owner }));
    } catch (error) {
      if (lost.length === 1) {
        for (const written of lost) written.isDoubtful = true;
        return lost.map(({ owner }) => ({ owner, error }));
      }
      const half = Math.ceil(lost.length / 2);
      return [...(await this.restore(lost.slice(0, half))), ...(await this.restore(lost.slice(half)))];
    }
  }

  private async present(): Promise<Contents> {
    const present = new Map<string, number>();
    for (const table of await this.firewall.list(['tables'])) {
      const { family = '', name } = (table['table'] ?? {}) as Listed;
      if (name !== NFT_TABLE) continue;
      for (const entry of await this.firewall.list(['table', family, NFT_TABLE])) {
        const { chain, set, rule } = entry as Readonly<Record<string, Listed | undefined>>;
        if (set !== undefined) present.set(`${family} set ${set.name}`, 0);
        const key = `${family} chain ${chain?.name ?? rule?.chain}`;
        if (chain !== undefined || rule !== undefined) present.set(key, (present.get(key) ?? 0) + Number(rule !== undefined));
      }
    }
    return present;
  }
}

interface Listed {
  readonly family?: string;
  readonly name?: string;
  readonly chain?: string;
}

/** Relies on the layout that `chain` of `nft-network.ts` gives: one rule in each line. */
function contentsOf(script: string): Contents {
  const contents = new Map<string, number>();
  let [family, chain] = ['', ''];
  for (const line of script.split('\n')) {
    const [first, second = '', third = '', , fifth = ''] = line.trimStart().split(' ', 5);
    if (first === 'add' && second === 'set') contents.set(`${third} set ${fifth}`, 0);
    else if (first === 'table') family = second;
    else if (first === 'chain') {
      chain = `${family} chain ${second}`;
      contents.set(chain, 0);
    } else if (line.startsWith('    ') && first !== 'type') contents.set(chain, (contents.get(chain) ?? 0) + 1);
  }
  return contents;
}

/** One for the whole process, as the host has one firewall. */
export const ownRules = new OwnRules({ apply: applyNft, list: (what) => listNft(what, true) });
