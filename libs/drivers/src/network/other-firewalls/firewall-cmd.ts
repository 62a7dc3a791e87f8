import { runOk } from '../../host/programs/process.js';

export const firewallCmd = (...args: string[]): Promise<string> => runOk(['firewall-cmd', ...args], { timeoutMs: 120_000 });

/** The lines of each zone or policy in a listing, by its name. */
export function sectionsOf(listing: string): Map<string, string[]> {
  const sections = listing.split(/^(?=\S)/m).map((section) => section.trim().split(/\s*\n\s*/));
  return new Map(sections.map(([head = '', ...lines]) => [head.replace(/ .*/, ''), lines]));
}

export const INTERFACES = 'interfaces:';

export const interfacesIn = (lines: readonly string[] = []): string[] =>
  lines.flatMap((line) => (line.startsWith(INTERFACES) ? line.split(' ').slice(1) : []));
