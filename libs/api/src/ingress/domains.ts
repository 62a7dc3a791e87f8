/** Lists of domains, as in `restricted.ingress.domains` and `ingress.private_domains`. A domain includes all names below it. */
import { type Check, listOf } from '../values/value-checks.js';
import { DEFAULT_HOST, hostNameError } from './route-config.js';
import { listItemsOf } from './value-parts.js';

export const GRANTS_KEY = 'restricted.ingress.domains';

export const domainsError: Check = listOf((domain) =>
  /^\*?\./.test(domain)
    ? 'Write only the domain, such as example.com. It includes all names below it'
    : hostNameError(domain.toLowerCase()),
);

export const parseDomains = (value = ''): string[] => listItemsOf(value.toLowerCase());

export const isInDomain = (host: string, domain: string): boolean => host === domain || host.endsWith(`.${domain}`);

const PRIVATE_DOMAINS = ['localhost', 'localdomain', 'internal', 'lan', 'local', 'home', 'corp', 'home.arpa', 'incus'];

/** They are reserved for tests and examples, so nobody's site has them. */
const EXAMPLE_DOMAINS = ['test', 'example', 'example.com', 'example.net', 'example.org'];

/** The domains for which clients accept the cluster's CA. @param ownDomains Those of `ingress.private_domains`. */
export const caDomains = (ownDomains: readonly string[]): string[] => [...new Set([...PRIVATE_DOMAINS, ...EXAMPLE_DOMAINS, ...ownDomains])];

/** No public CA signs it, and no public DNS has it. @param ownDomains Those of `ingress.private_domains`. */
export const isPrivateName = (host: string, ownDomains: readonly string[]): boolean =>
  host !== DEFAULT_HOST && (!host.includes('.') || [...PRIVATE_DOMAINS, ...ownDomains].some((domain) => isInDomain(host, domain)));
