/** The workers of the proxy for routes cannot connect to the host itself, whatever their maps say, except where an administrator wants it. */
import { messageOf } from '@incus/base/fault.js';
import { USERS } from '../../host/programs/confinement.js';
import { chain, dropChains, NFT_TABLE } from './nft-network.js';
import { ownRules } from './own-rules.js';

const CHAIN = 'route_workers';
const OWNER = 'the workers of the proxy for routes';
const CONNECTING = `meta skuid ${USERS.ingress} tcp flags & (syn | ack) == syn`;

export interface AllowedSocket {
  readonly address: string;
  readonly port: number;
}

const clearing = (): string => `${dropChains('inet', [CHAIN]).join('\n')}\n`;

function scriptOf(allowed: readonly AllowedSocket[]): string {
  const keys = [...new Set(allowed.map(({ address, port }) => `${address} . ${port}`))].sort();
  const exceptions = ['ip', 'ip6'].flatMap((family) => {
    const own = keys.filter((key) => key.includes(':') === (family === 'ip6'));
    return own.length === 0 ? [] : [`${CONNECTING} ${family} daddr . tcp dport { ${own.join(', ')} } accept`];
  });
  const rules = [...exceptions, `${CONNECTING} fib daddr type local reject with tcp reset`];
  return `${clearing()}${[`table inet ${NFT_TABLE} {`, ...chain(CHAIN, 'filter hook output priority 0', rules), '}'].join('\n')}\n`;
}

export class WorkerGuard {
  /** Why the last write has failed, or empty. Routes serve on, and the caller tries again. */
  failure = '';
  private written: string | undefined;

  async allowOnly(allowed: readonly AllowedSocket[]): Promise<void> {
    const script = scriptOf(allowed);
    try {
      if (script !== this.written) await ownRules.write({ owner: OWNER, script });
      this.written = script;
      this.failure = '';
    } catch (error) {
      this.failure = `Could not keep ${OWNER} from the host's own ports: ${messageOf(error)}`;
    }
  }

  /** @param wasUsed An earlier daemon may have left rules. */
  async remove(wasUsed: boolean): Promise<void> {
    if (wasUsed || this.written !== undefined) await ownRules.remove([OWNER], clearing());
    this.written = undefined;
    this.failure = '';
  }
}
