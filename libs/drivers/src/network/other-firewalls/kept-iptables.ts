/**
 * Keeps the needed rules in chains of our own, which Docker's and ufw's extension points jump to. The jumps come after the operator's
 * rules there, so an explicit `deny` still holds.
 */
import { isDeepStrictEqual } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { editConfigFile } from '../../host/files/config-file.js';
import { runOk } from '../../host/programs/process.js';
import { DOCKER_CHAIN, type FilterTable, hasUfw, type Rule, ufwPrefix } from './filter-table.js';
import { type Hook, HOOKS, type Traffic } from './flow.js';
import { parseIptables } from './iptables-listing.js';
import { iptablesMatch, isPlainLinkName, linkText } from './rule-texts.js';

const ownChain = (hook: Hook): string => `incus-${hook}`;
const ufwChain = (family: FilterTable['family'], hook: Hook): string => `${ufwPrefix(family)}-after-${hook}`;
const jumpsTo = (chain: string, { outcome }: Rule): boolean => typeof outcome === 'object' && outcome.chain === chain;

/** Docker's own rules and policy must decide about these. An internal network has only rules that drop. */
function dockerBridges(tables: readonly FilterTable[]): string[] {
  const isolates = (chain: string, { outcome }: Rule): boolean =>
    chain.startsWith('DOCKER') && chain !== DOCKER_CHAIN && outcome === 'drop';
  const rules = tables
    .flatMap(({ chains }) => [...chains])
    .flatMap(([chain, own]) => own.filter((rule) => jumpsTo('DOCKER', rule) || isolates(chain, rule)));
  const links = rules.flatMap(({ conditions }) => conditions.filter(({ field, isNegated }) => field === 'oif' && !isNegated));
  const names = links.flatMap(({ values }) => values).filter((value) => typeof value === 'string');
  return [...new Set(names)].filter(isPlainLinkName).sort();
}

/** The declaration of one chain, which also empties it, and its rules. */
function chainLines(family: FilterTable['family'], hook: Hook, needed: readonly Traffic[], tables: readonly FilterTable[]): string[] {
  const comments = new Map<string, string>();
  for (const { owner, flows } of needed)
    for (const flow of flows.filter((one) => one.hook === hook && (one.family === 6) === (family === 'ip6')))
      comments.set(iptablesMatch(flow), `incus: ${owner.replace(/[^\w .-]/g, '').slice(0, 200)}`);
  const rules = [
    ...(hook === 'forward'
      ? dockerBridges(tables).flatMap((bridge) => ['-i', '-o'].map((side) => `${side} ${linkText(bridge)} -j RETURN`))
      : []),
    ...[...comments].map(([match, comment]) => `${match} -m comment --comment "${comment}" -j ACCEPT`),
  ];
  return [`:${ownChain(hook)} - [0:0]`, ...rules.map((rule) => `-A ${ownChain(hook)} ${rule}`)];
}

/** ufw's own rules in its `after` chain for input drop DHCP requests. */
const comesFirst = (hook: Hook): boolean => hook === 'input';

/** A rule that neither Docker nor a disabled ufw has written, and that may drop. */
const isOperators = ({ outcome }: Rule): boolean =>
  outcome === 'drop' || (typeof outcome === 'object' && !/^(DOCKER|ufw6?-|incus-)/.test(outcome.chain));

/** The chain that jumps to ours. An `accept` in Docker's would overrule the operator's rules in `FORWARD`, which come after it. */
function callerIn(table: FilterTable, hook: Hook): string | undefined {
  if (hasUfw(table)) return ufwChain(table.family, hook);
  if (hook !== 'forward' || !table.chains.has(DOCKER_CHAIN)) return undefined;
  return table.chains.get('FORWARD')?.some(isOperators) ? 'FORWARD' : DOCKER_CHAIN;
}

/** Leaves one jump: after the other rules, but before one that takes all packets, as Docker's `RETURN` does. */
function jumpChanges(table: FilterTable, hook: Hook, caller: string | undefined): string[] {
  const own = ownChain(hook);
  return [...table.chains].flatMap(([chain, rules]) => {
    const present = rules.flatMap((rule, index) => (jumpsTo(own, rule) ? [index] : []));
    const removals = present.map(() => `-D ${chain} -j ${own}`);
    if (chain !== caller) return removals;
    const others = rules.filter((rule) => !jumpsTo(own, rule));
    const end = comesFirst(hook)
      ? 0
      : others.findIndex(({ conditions, outcome }) => conditions.length === 0 && typeof outcome === 'string');
    const wanted = end < 0 ? others.length : end;
    return isDeepStrictEqual(present, [wanted]) ? [] : [...removals, `-I ${chain} ${wanted + 1} -j ${own}`];
  });
}

/** Input for `iptables-restore --noflush`; none if the table is right. @param needed Undefined removes our chains. */
export function iptablesChanges(table: FilterTable, needed: readonly Traffic[] | undefined, tables: readonly FilterTable[]): string[] {
  return HOOKS.flatMap((hook) => {
    const own = ownChain(hook);
    const caller = needed && callerIn(table, hook);
    const present = table.chains.get(own);
    const jumps = jumpChanges(table, hook, caller);
    if (needed === undefined || caller === undefined) return present === undefined ? [] : [...jumps, `-F ${own}`, `-X ${own}`];
    const lines = chainLines(table.family, hook, needed, tables);
    return isDeepStrictEqual(parseIptables(lines.join('\n')).chains.get(own), present) ? jumps : [...lines, ...jumps];
  });
}

const restoreText = (lines: readonly string[]): string => ['*filter', ...lines, 'COMMIT', ''].join('\n');

export const hasExtensionPoint = (table: FilterTable): boolean => hasUfw(table) || table.chains.has(DOCKER_CHAIN);

/** Changes each table in one transaction. @returns Whether one has changed. @throws Fault */
export async function keepIptables(needed: readonly Traffic[] | undefined, tables: readonly FilterTable[]): Promise<boolean> {
  let hasChanged = false;
  for (const table of tables.filter(({ name, family }) => name === 'filter' && family !== 'inet')) {
    const lines = iptablesChanges(table, needed, tables);
    if (lines.length === 0) continue;
    if (table.program === undefined) throw new Fault('internal', `iptables is missing, or cannot read the table "${table.family} filter"`);
    await runOk([`${table.program}-restore`, '--noflush', '--wait'], { input: restoreText(lines), timeoutMs: 30_000 });
    hasChanged = true;
  }
  return hasChanged;
}

/** `deploy/debian/postrm` knows these lines too. */
const BEGIN = '# BEGIN incus: written by incusd for network.manage_firewalls';
const END = '# END incus';
const BLOCK = new RegExp(`^${BEGIN}\\r?\\n(?:(?!${BEGIN})[^])*?^${END}\\r?$\\n?`, 'gm');

/** Replaces our block of one of ufw's files. @param lines Undefined removes it. */
export function withUfwBlock(text: string, lines: readonly string[] | undefined): string {
  const others = text.replace(BLOCK, '');
  if (lines === undefined) return others;
  return `${others}${others.endsWith('\n') ? '' : '\n'}${BEGIN}\n${restoreText(lines)}${END}\n`;
}

/** Lets ufw itself load our chains at a reload and at boot. @throws Fault */
export async function keepUfwFiles(needed: readonly Traffic[] | undefined, tables: readonly FilterTable[]): Promise<void> {
  for (const family of ['ip', 'ip6'] as const) {
    const lines =
      needed &&
      HOOKS.flatMap((hook) => [
        ...chainLines(family, hook, needed, tables),
        `${comesFirst(hook) ? '-I' : '-A'} ${ufwChain(family, hook)} -j ${ownChain(hook)}`,
      ]);
    await editConfigFile(`/etc/ufw/after${family === 'ip6' ? '6' : ''}.rules`, (text) => text && withUfwBlock(text, lines));
  }
}
