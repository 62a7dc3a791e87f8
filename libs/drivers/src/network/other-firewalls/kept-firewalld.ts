/** Keeps the needed rules in firewalld: in its files, and by `firewall-cmd` in the running firewall, so that a change needs no reload. */
import { Fault } from '@incus/base/fault.js';
import { type FilterTable, hasFirewalld } from './filter-table.js';
import { firewallCmd, interfacesIn, sectionsOf } from './firewall-cmd.js';
import { POLICIES, removeFirewalldFiles, writeFirewalldFiles, ZONE, zoneInterfaces } from './firewalld-files.js';
import { reloadFirewalld } from './firewalld-reload.js';
import type { Flow } from './flow.js';
import { richRule } from './rule-texts.js';

/** firewalld 2 writes rules for each pair of interfaces. With many more, its reloads time out. */
const INTERFACES_MAX = 50;

async function change(scope: string, item: string, present: readonly string[], wanted: readonly string[]): Promise<void> {
  const removals = present.filter((one) => !wanted.includes(one)).map((one) => `--remove-${item}=${one}`);
  const additions = wanted.filter((one) => !present.includes(one)).map((one) => `--add-${item}=${one}`);
  for (const options of [removals, additions]) if (options.length > 0) await firewallCmd(scope, ...options);
}

async function applyBridges(bridges: readonly string[]): Promise<void> {
  const zones = sectionsOf(await firewallCmd('--get-active-zones'));
  const elsewhere = [...zones].flatMap(([zone, lines]) => (zone === ZONE ? [] : interfacesIn(lines)));
  const wanted = bridges.filter((bridge) => !elsewhere.includes(bridge));
  await change(`--zone=${ZONE}`, 'interface', interfacesIn(zones.get(ZONE)), wanted);
}

/** @param rules By policy. @param load Called instead if the running firewall lacks a policy. */
async function applyRules(rules: ReadonlyMap<string, readonly string[]>, load: (() => Promise<void>) | undefined): Promise<void> {
  const policies = sectionsOf(await firewallCmd('--list-all-policies'));
  if (load !== undefined && POLICIES.some(({ name }) => !policies.has(name))) return load();
  for (const [name, wanted] of rules) {
    const present = (policies.get(name) ?? []).filter((line) => line.startsWith('rule '));
    await change(`--policy=${name}`, 'rich-rule', present, wanted);
  }
}

export class KeptFirewalld {
  /** What the running firewall was given last. Each call of `firewall-cmd` costs a third of a second. */
  private readonly applied = new Map<'rules' | 'bridges', string>();

  /** Call when firewalld drops traffic that our rules accept. */
  doubt(): void {
    this.applied.clear();
  }

  /** @param flows Undefined removes everything. @returns Whether the running firewall may have changed. @throws Fault */
  async keep(flows: readonly Flow[] | undefined, tables: readonly FilterTable[]): Promise<boolean> {
    const all = await zoneInterfaces(flows ?? []);
    const bridges = all.slice(0, INTERFACES_MAX);
    const saved = flows === undefined ? removeFirewalldFiles() : writeFirewalldFiles(flows, bridges);
    // With a full disk, the running firewall still follows.
    await Promise.allSettled([saved]);
    const isRunning = tables.some(hasFirewalld);
    if (!isRunning) this.doubt();
    const hasChanged = isRunning && (await this.keepRunning(flows, bridges, () => saved.then(() => reloadFirewalld(tables))));
    await saved;
    if (all.length > bridges.length)
      throw new Fault(
        'precondition',
        `Only ${INTERFACES_MAX} bridges are added to its zone. Put further networks into projects of their own`,
      );
    return hasChanged;
  }

  private async keepRunning(flows: readonly Flow[] | undefined, bridges: readonly string[], load: () => Promise<void>): Promise<boolean> {
    const rulesFor = (takes: (flow: Flow) => boolean): string[] => [...new Set(flows?.filter(takes).map((flow) => richRule(flow).text))];
    const rules = new Map(POLICIES.flatMap(({ name, takes }) => (takes === undefined ? [] : [[name, rulesFor(takes)] as const])));
    const hasNewRules = await this.apply('rules', [flows === undefined, ...rules], () => applyRules(rules, flows && load));
    const hasNewBridges = await this.apply('bridges', bridges, () => applyBridges(bridges));
    return hasNewRules || hasNewBridges;
  }

  private async apply(part: 'rules' | 'bridges', wanted: unknown, work: () => Promise<void>): Promise<boolean> {
    const text = JSON.stringify(wanted);
    if (this.applied.get(part) === text) return false;
    this.applied.delete(part);
    await work();
    this.applied.set(part, text);
    return true;
  }
}
