/** The kernel translates a connection once, so a change of the rules reaches no client that keeps sending from one socket. */
import { runOk } from '../../host/programs/process.js';
import { formatIp, type IpAddress } from '../addresses/ip-address.js';
import type { NetworkSpec } from '../driver.js';
import { planForward, translationsOf } from '../firewall/forward-rules.js';
import { balancedForwards, listenAddressesOf } from './mesh-listeners.js';

const TCP = 6;
const UDP = 17;

/** As `native/conntrack.c` reads them. */
function routeLines({ forwards = [], mesh }: NetworkSpec): string[] {
  const local = new Set(mesh?.listeners?.localTargets);
  const to = (target: IpAddress, port = 0): string => `${formatIp(target)} ${port} ${Number(local.has(formatIp(target)))}`;
  return [...forwards, ...(mesh?.listeners?.balancers ?? []).flatMap(balancedForwards).flat()].flatMap((forward) => {
    const { target, ports } = planForward({}, forward);
    const routes = ports.flatMap((map) =>
      translationsOf(map).map(
        ([{ first, last }, port]) => `${map.protocol === 'tcp' ? TCP : UDP} ${first} ${last} ${to(map.target, port)}`,
      ),
    );
    if (target !== undefined) routes.push(`0 0 0 ${to(target)}`);
    return routes.map((route) => `${forward.listenAddress} ${route}`);
  });
}

/** Call after the rules are written. @param before Undefined at the start. @throws Fault */
export async function endStaleConnections(sidecar: string, before: NetworkSpec | undefined, after: NetworkSpec): Promise<void> {
  const addresses = new Set([before ?? after, after].flatMap(listenAddressesOf));
  if (addresses.size > 0) await runOk([sidecar, 'conntrack'], { input: `${[...addresses, ...routeLines(after)].join('\n')}\n` });
}
