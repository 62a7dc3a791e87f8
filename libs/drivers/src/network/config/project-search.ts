import { listItems } from '@incus/api/values/go-text.js';

/**
 * The search domains of an instance that is not in the network's own project. They leave out the network's domain, in which a short name
 * would find the instances of that project. @param search The value of `dns.search`.
 */
export const projectSearch = (project: string, domain: string, search: string | undefined): string[] => [
  `${project}.${domain}`,
  ...listItems(search).filter((other) => other !== '' && other.toLowerCase().replace(/\.$/, '') !== domain.toLowerCase()),
];
