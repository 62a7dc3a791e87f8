import { setTimeout as pause } from 'node:timers/promises';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import type { StackService } from '@incus/api/server/stack.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { ifFound } from '../../cli/if-found.js';
import { quoted } from '../../output/go-text.js';
import { printLine } from '../../output/stdio.js';
import { namedStack, STACK_USAGE } from './named-stack.js';

const POLL_MS = 500;

/** Prints the output of one service, in whole lines. */
class Reader {
  private cursor: string | undefined;
  private unfinished = '';

  constructor(
    private readonly client: IncusClient,
    private readonly service: StackService,
    private readonly label: string,
    private readonly tail: string | undefined,
  ) {}

  /** Prints the new output. A missing instance is no error, because an update may be replacing it. */
  async readAll(): Promise<void> {
    for (;;) {
      const query = this.cursor === undefined && this.tail !== undefined ? { tail: this.tail } : { after: this.cursor ?? '0' };
      const output = await ifFound(this.client.get<InstanceOutput>(path`/1.0/instances/${this.service.instance}/x-output`, { query }));
      this.cursor = output?.value.cursor;
      if (!output?.value.text) return;
      const lines = (this.unfinished + output.value.text).split(/\r?\n/);
      this.unfinished = lines.pop() ?? '';
      for (const line of lines) printLine(`${this.label} | ${line}`);
    }
  }

  finish(): void {
    if (this.unfinished !== '') printLine(`${this.label} | ${this.unfinished}`);
  }
}

export const logs = command({
  name: 'logs',
  usage: `${STACK_USAGE} [<service>...]`,
  short: 'Print the output of the services of a stack',
  arity: [1, Infinity],
  flags: {
    follow: boolFlag('Go on printing new output', 'f'),
    tail: textFlag('Begin with this many lines of each service', { short: 'n' }),
  },
  async run({ cli, args, flags }) {
    if (!/^\d*$/.test(flags.tail)) throw new Error(`Invalid --tail ${quoted(flags.tail)}: use a number of lines`);
    const [argument, ...names] = args;
    const { client, read } = await namedStack(cli, argument);
    const all = (await read()).services;
    const unknown = names.find((name) => !all.some((one) => one.name === name));
    if (unknown !== undefined)
      throw new Error(`The stack has no service ${quoted(unknown)}. It has: ${all.map(({ name }) => name).join(', ')}`);
    const services = all.filter(({ name }) => names.length === 0 || names.includes(name));
    const width = Math.max(...services.map(({ name }) => name.length));
    const readers = services.map((one) => new Reader(client, one, one.name.padEnd(width), flags.tail || undefined));
    for (const reader of readers) {
      await reader.readAll();
      if (!flags.follow) reader.finish();
    }
    while (flags.follow) {
      await pause(POLL_MS);
      for (const reader of readers) await reader.readAll();
    }
  },
});
