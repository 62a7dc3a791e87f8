import { listItems } from '@incus/api/values/go-text.js';
import type { MeshPort } from '../config/mesh-spec.js';

/** No project has this label. dns-resolver.c knows it too. */
const ALIAS_LABEL = '_alias';

/**
 * The DNS names of a port. The first one answers reverse lookups. No name is without a domain: a guest of one project would find an
 * instance of a different one by it (decision 73). An alias with a dot gets a further label, or `db.shop` would be `db` of project `shop`.
 * @param project That of the network.
 */
export function namesOfPort(port: Pick<MeshPort, 'name' | 'subdomain' | 'aliases'>, domain: string, project: string | undefined): string[] {
  const { name, subdomain, aliases } = port;
  const domains = subdomain !== '' ? [`${subdomain}.${domain}`] : [domain, ...(project === 'default' ? [`default.${domain}`] : [])];
  const others = listItems(aliases.toLowerCase()).filter((alias) => alias !== name.toLowerCase());
  const hosts = new Set([name, ...others.map((alias) => (alias.includes('.') ? `${alias}.${ALIAS_LABEL}` : alias))]);
  return [...hosts].flatMap((host) => domains.map((one) => `${host}.${one}`));
}
