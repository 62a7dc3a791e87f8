import { setTimeout as pause } from 'node:timers/promises';
import type { Seeded } from '../../simulation/seeded.js';
import type { Outcome } from '../history.js';
import { type Answer, type CallOptions, NoAnswer } from './api-call.js';
import type { DaemonGroup, Machine } from './daemon-group.js';
import type { BegunOperation, DaemonHistory } from './daemon-history.js';

const REGISTERS = 3;
/** Registers change their names after so many uses: their histories are searched. */
const REGISTER_USES = 40;
const ABSENT_PAUSE_MS = 100;
const WAIT_S = 25;
const INSTANCES_MAX = 24;
const PROFILES_MAX = 60;
/** Answers after which it is certain that nothing happened. */
const CERTAIN: ReadonlySet<number> = new Set([400, 403, 404, 409, 412, 429, 503]);
/** What may be answered to whoever comes at a bad moment. 504: nobody knows whether it happened. */
const EXPECTED: ReadonlySet<number> = new Set([409, 412, 503, 504]);

interface Asked {
  readonly outcome: Outcome;
  readonly answer?: Answer;
}

/** Clients of every member, until they are told to stop. */
export class DaemonClients {
  private isOver = false;
  private next = 1;
  private readonly running: Promise<void>[] = [];
  /** Generations of each register, and how often the newest was used. */
  private readonly uses = new Map<string, { generation: number; count: number; made: Promise<boolean> | undefined }>();
  private readonly instances = new Set<string>();
  private readonly profiles = new Set<string>();

  constructor(
    private readonly group: DaemonGroup,
    private readonly history: DaemonHistory,
    private readonly thinkMs: number,
  ) {}

  /** @param maintainEveryMs Between two evacuations. */
  start(perMember: number, maintainEveryMs: number, seeded: Seeded): void {
    this.running.push(this.maintain(maintainEveryMs, seeded.fork()));
    for (const { at } of this.group.members)
      for (let client = 0; client < perMember; client++) this.running.push(this.run(at, seeded.fork()));
  }

  async stop(): Promise<void> {
    this.isOver = true;
    await Promise.all(this.running);
  }

  private async run(at: number, seeded: Seeded): Promise<void> {
    const member = this.group.of(at);
    while (!this.isOver) {
      const choice = seeded.below(100);
      if (!member.daemon.isRunning) await pause(ABSENT_PAUSE_MS);
      else if (choice < 40) await this.register(member, seeded);
      else if (choice < 55) await this.profile(member, seeded);
      else if (choice < 65) await this.list(member, 'profiles');
      else if (choice < 80) await this.instance(member, seeded);
      else if (choice < 86) await this.power(member, seeded);
      else if (choice < 90) await this.move(member, seeded);
      else await this.list(member, 'instances');
      await pause(seeded.below(2 * this.thinkMs));
    }
  }

  /** Blind writes, reads, and writes that succeed only on what was read before: each profile is a register. */
  private async register(member: Machine, seeded: Seeded): Promise<void> {
    const key = await this.registerName(member, `r${seeded.below(REGISTERS)}`);
    if (key === undefined) return;
    const kind = seeded.pick(['get', 'set', 'swap'] as const);
    const path = `/1.0/profiles/${key}`;
    const value = this.next++;
    const begin = performance.now();
    const before = kind === 'set' ? undefined : await this.ask(member, 'register get', 'GET', path);
    if (before !== undefined && before.outcome !== 'ok') return;
    const saw = before?.answer === undefined ? undefined : valueOf(before.answer);
    if (kind === 'get') {
      this.history.registers.push({ key, kind, value: undefined, begin, end: performance.now(), saw });
      return;
    }
    const headers: Record<string, string> = kind === 'swap' ? { 'if-match': before?.answer?.etag ?? '' } : {};
    const body = { config: { 'user.value': String(value) }, description: '', devices: {} };
    const { outcome } = await this.ask(member, `register ${kind}`, 'PUT', path, { body, headers });
    if (outcome === 'failed') return;
    const end = outcome === 'ok' ? performance.now() : Number.POSITIVE_INFINITY;
    this.history.registers.push({ key, kind, value, begin, end, saw });
    if (outcome === 'ok') this.history.acknowledged++;
  }

  /** Undefined while the next one is not there. */
  private async registerName(member: Machine, base: string): Promise<string | undefined> {
    const use = this.uses.get(base) ?? { generation: 0, count: REGISTER_USES, made: undefined };
    this.uses.set(base, use);
    const name = (generation: number): string => `${base}-${generation}`;
    if (use.count++ >= REGISTER_USES && use.made === undefined) {
      const next = name(use.generation + 1);
      use.made = this.ask(member, 'register make', 'POST', '/1.0/profiles', { body: { name: next } }).then(
        ({ outcome, answer }) => outcome === 'ok' || answer?.status === 409,
      );
      if (await use.made) {
        use.generation++;
        use.count = 0;
      }
      use.made = undefined;
    }
    return use.generation === 0 ? undefined : name(use.generation);
  }

  private async profile(member: Machine, seeded: Seeded): Promise<void> {
    if (this.profiles.size > seeded.below(PROFILES_MAX)) {
      const name = seeded.pick([...this.profiles]);
      this.profiles.delete(name);
      await this.change('profiles', name, 'delete', () => this.ask(member, 'profile delete', 'DELETE', `/1.0/profiles/${name}`));
      return;
    }
    const name = `p${this.next++}`;
    const outcome = await this.change('profiles', name, 'create', () =>
      this.ask(member, 'profile create', 'POST', '/1.0/profiles', { body: { name } }),
    );
    if (outcome === 'ok') this.profiles.add(name);
  }

  private async instance(member: Machine, seeded: Seeded): Promise<void> {
    // Never wherever there is room: what is on a machine that joined for a while goes with it.
    const target = `?target=${seeded.pick(this.group.members).name}`;
    if (this.instances.size > seeded.below(INSTANCES_MAX)) {
      const name = seeded.pick([...this.instances]);
      this.instances.delete(name);
      await this.operate(member, 'instance stop', 'PUT', `/1.0/instances/${name}/state`, { action: 'stop', force: true, timeout: 5 });
      await this.change('instances', name, 'delete', () => this.operate(member, 'instance delete', 'DELETE', `/1.0/instances/${name}`));
      return;
    }
    const name = `i${this.next++}`;
    const body = { name, type: 'container', source: { type: 'none' }, profiles: ['default'] };
    const outcome = await this.change('instances', name, 'create', () =>
      this.operate(member, 'instance create', 'POST', `/1.0/instances${target}`, body),
    );
    if (outcome === 'ok') this.instances.add(name);
  }

  private async power(member: Machine, seeded: Seeded): Promise<void> {
    if (this.instances.size === 0) return;
    const name = seeded.pick([...this.instances]);
    const action = seeded.pick(['start', 'stop', 'restart']);
    await this.operate(member, `instance ${action}`, 'PUT', `/1.0/instances/${name}/state`, { action, force: true, timeout: 5 });
  }

  /** Of a stopped one; others are refused. */
  private async move(member: Machine, seeded: Seeded): Promise<void> {
    if (this.instances.size === 0) return;
    const name = seeded.pick([...this.instances]);
    const target = seeded.pick(this.group.members).name;
    await this.operate(member, 'instance move', 'POST', `/1.0/instances/${name}?target=${target}`, { name, migration: true });
  }

  /** Empties one member through another, and lets it be used again, until told to stop. */
  private async maintain(everyMs: number, seeded: Seeded): Promise<void> {
    for (let isDue = false; !this.isOver; isDue = true) {
      await pause(isDue ? everyMs : everyMs / 2);
      const { name } = seeded.pick(this.group.members);
      for (const action of ['evacuate', 'restore']) {
        const by = seeded.pick(this.group.members);
        await this.operate(by, `member ${action}`, 'POST', `/1.0/cluster/members/${name}/state`, { action, mode: '' });
      }
    }
  }

  private async list(member: Machine, collection: 'profiles' | 'instances'): Promise<void> {
    const begin = performance.now();
    const { answer } = await this.ask(member, `${collection} list`, 'GET', `/1.0/${collection}`);
    if (answer?.status !== 200) return;
    const names = (answer.metadata as string[]).map((url) => url.split('/').at(-1) ?? '');
    this.history[collection].read(begin, names.filter(isOurs));
  }

  private async change(
    collection: 'profiles' | 'instances',
    name: string,
    kind: 'create' | 'delete',
    ask: () => Promise<Asked>,
  ): Promise<Outcome> {
    const change = this.history[collection].begin(name, kind);
    const { outcome } = await ask();
    change.outcome = outcome;
    if (outcome !== 'ok') return outcome;
    change.end = performance.now();
    this.history.acknowledged++;
    return outcome;
  }

  /** A request whose answer is an operation, to the end of that. A failed operation may have got anywhere. */
  private async operate(member: Machine, what: string, method: string, path: string, body?: unknown): Promise<Asked> {
    const asked = await this.ask(member, what, method, path, { body });
    const id = asked.answer?.operation ?? '';
    if (asked.outcome !== 'ok' || id === '') return asked;
    const operation: BegunOperation = { id, what, ended: undefined };
    this.history.operations.push(operation);
    const ended = await this.ask(member, `${what}, to its end`, 'GET', `/1.0/operations/${id}/wait?timeout=${WAIT_S}`);
    if (ended.answer === undefined) return { outcome: 'unknown' };
    const { status_code: code } = (ended.answer.metadata ?? {}) as { readonly status_code?: number };
    if (ended.outcome === 'ok' && code === 200) {
      operation.ended = 'success';
      return ended;
    }
    const isRunning = ended.answer.error === '' && code !== undefined && code < 200;
    if (!isRunning && !/cannot be reached|deadline|not found|no leader|reachable/i.test(ended.answer.error)) operation.ended = 'failure';
    return { outcome: 'unknown', answer: ended.answer };
  }

  private async ask(member: Machine, what: string, method: string, path: string, options: CallOptions = {}): Promise<Asked> {
    try {
      const answer = await member.daemon.api.call(method, path, options);
      const isOk = answer.status < 300;
      this.history.count(`${what}: ${isOk ? 'ok' : answer.status}`);
      // The end of an operation tells in words what became of its work: that is judged by its effect.
      const isWait = path.includes('/wait');
      if (!isOk && !isWait && !EXPECTED.has(answer.status) && !isMerelyLate(what, answer))
        this.history.surprises.add(`${what}: ${answer.status} ${answer.error}`.replaceAll(/\b[ipr][\d-]+\b/g, 'NAME'));
      return { outcome: isOk ? 'ok' : CERTAIN.has(answer.status) ? 'failed' : 'unknown', answer };
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      this.history.count(`${what}: ${error.kind}`);
      if (error.kind === 'refused') await pause(ABSENT_PAUSE_MS);
      return { outcome: error.kind === 'refused' ? 'failed' : 'unknown' };
    }
  }
}

/** Another client was faster, or an unknown outcome was a success. */
const isMerelyLate = (what: string, { status, error }: Answer): boolean =>
  (status === 404 && !what.endsWith('list')) ||
  (status === 403 && /evacuated/.test(error)) ||
  (status === 400 && /running|stopped|frozen|busy|operation|evacuat|same|already|offline/i.test(error));

const isOurs = (name: string): boolean => /^[ip]\d+$/.test(name);

function valueOf({ metadata }: Answer): number | undefined {
  const value = (metadata as { readonly config?: Readonly<Record<string, string>> }).config?.['user.value'];
  return value === undefined ? undefined : Number(value);
}
