import { constants } from 'node:os';
import { Inject, Injectable } from '@nestjs/common';
import type { DetachedCommand, DetachedCommandsPost, DetachedOutput } from '@incus/api/instances/instance-command.js';
import { quote } from '@incus/api/values/go-text.js';
import { conflict, Fault, invalid, notFound } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { DetachedCommands } from '@incus/drivers/instance/detached-commands.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { InstanceLogs } from '../logs/instance-logs.js';
import { ExecService } from './exec.service.js';

/** The command line is stored, and is part of every reply. */
const COMMAND_BYTES_MAX = 64 * 1024;
const SIGNAL_MAX = 64;

/** Commands that outlive their client and the daemon. */
@Injectable()
export class DetachedCommandsService {
  constructor(
    @Inject(ExecService) private readonly exec: ExecService,
    @Inject(InstanceLogs) private readonly logs: InstanceLogs,
  ) {}

  async start(caller: Caller, instance: InstanceRecord, post: DetachedCommandsPost): Promise<DetachedCommand> {
    const commands = this.commandsOf(instance);
    if (Buffer.byteLength(post.command.join(' ')) > COMMAND_BYTES_MAX)
      throw invalid('A detached command can have at most 64 KiB of arguments. Push a script instead', because('invalid-value', 'command'));
    const request = await this.exec.prepare(instance, post);
    return commands.start({ command: post.command, started_at: clock.timestamp() }, async (output) => {
      await this.exec.runUnattended(caller, instance, { ...request, output, requiresCwd: post.cwd !== '' });
    });
  }

  list(instance: InstanceRecord): Promise<DetachedCommand[]> {
    return this.commandsOf(instance).list();
  }

  async get(instance: InstanceRecord, id: string): Promise<DetachedCommand> {
    const found = await this.commandsOf(instance).find(id);
    if (found === undefined) throw notFound(`Instance ${quote(instance.name)} has no detached command ${quote(id)}`);
    return found;
  }

  async output(instance: InstanceRecord, id: string, stdoutAfter = 0, stderrAfter = 0, reader = ''): Promise<DetachedOutput> {
    if (!/^[\w-]{0,64}$/.test(reader)) throw invalid('Invalid reader: use up to 64 letters and digits', because('invalid-value', 'reader'));
    // The status comes first, so that the output of an ended command is complete.
    const command = await this.get(instance, id);
    const commands = this.commandsOf(instance);
    if (reader !== '' && command.status === 'Running') await commands.hold(id, reader, { stdout: stdoutAfter, stderr: stderrAfter });
    return { command, stdout: await commands.read(id, 'stdout', stdoutAfter), stderr: await commands.read(id, 'stderr', stderrAfter) };
  }

  async signal(instance: InstanceRecord, id: string, signal: string): Promise<void> {
    const number = signalNumber(signal);
    const { status } = await this.get(instance, id);
    if (status !== 'Running' || !(await this.commandsOf(instance).signal(id, number)))
      throw conflict(`Command ${quote(id)} has already ended`);
  }

  async remove(instance: InstanceRecord, id: string): Promise<void> {
    if ((await this.get(instance, id)).status === 'Running')
      throw conflict(`Command ${quote(id)} is still running. End it with "incus command signal"`, because('in-use', ''));
    await this.commandsOf(instance).remove(id);
  }

  private commandsOf(instance: InstanceRecord): DetachedCommands {
    if (instance.type !== 'container') throw new Fault('not-implemented', 'Not implemented: detached commands in virtual machines');
    return this.logs.commandsOf(instance);
  }
}

function signalNumber(text: string): number {
  const byName: Partial<Record<string, number>> = constants.signals;
  const number = /^\d+$/.test(text) ? Number(text) : (byName[text.toUpperCase().replace(/^(SIG)?/, 'SIG')] ?? 0);
  if (number < 1 || number > SIGNAL_MAX)
    throw invalid(
      `Invalid signal ${quote(text)}: use a name such as TERM, or a number from 1 to ${SIGNAL_MAX}`,
      because('invalid-value', 'signal'),
    );
  return number;
}
