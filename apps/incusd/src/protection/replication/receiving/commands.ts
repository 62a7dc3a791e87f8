import { invalid } from '@incus/base/fault.js';
import { type Channel, receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { type Answer, type CommandOf, CommandSchema } from '../core/protocol.js';
import type { VolumeReceiver } from './volume-receiver.js';

/** Carries out the sender's commands. @returns The last one, which is not answered yet. */
export async function serveCommands(channel: Channel, receivers: ReadonlyMap<number, VolumeReceiver>): Promise<CommandOf<'commit'>> {
  const answer = (document: Answer = {}): Promise<void> => sendDocument(channel, document);
  for (;;) {
    const command = CommandSchema.safeParse(await receiveDocument(channel)).data;
    if (command?.do === 'commit') return command;
    const receiver = receivers.get(command?.volume ?? 0);
    if (command === undefined || receiver === undefined) throw invalid('Invalid replication command');
    if (command.do === 'prepare') {
      await answer({ base: await receiver.prepare(command) });
      continue;
    }
    if (command.do === 'keep') await receiver.keep(command.snapshot);
    else if (command.do === 'files') await receiver.files(command, answer);
    else {
      await answer();
      await (command.do === 'disk' ? receiver.disk(command) : receiver.stream(command));
    }
    await answer();
  }
}
