import { command } from '../../cli/command.js';
import { boolFlag } from '../../cli/flags.js';
import { ifFound } from '../../cli/if-found.js';
import { LOG_FLAGS, type LogSource, printLogs, readOutput } from '../instance/logs.js';
import { namedService, namedStack, SERVICES_USAGE } from './named-stack.js';

export const logs = command({
  name: 'logs',
  usage: SERVICES_USAGE,
  short: 'Print the output of the services of a stack',
  arity: [1, Infinity],
  flags: { ...LOG_FLAGS, 'no-log-prefix': boolFlag('Leave out the names of the services') },
  async run({ cli, args: [argument, ...names], flags }) {
    const { client, read } = await namedStack(cli, argument);
    const all = (await read()).services;
    const named = names.map((name) => namedService(all, name));
    const services = all.filter((one) => names.length === 0 || named.includes(one));
    const width = Math.max(...services.map(({ name }) => name.length));
    const sources = services.map(
      ({ name, instance }): LogSource => ({
        prefix: flags['no-log-prefix'] ? '' : `${name.padEnd(width)} | `,
        // An update may be replacing the instance.
        read: (query) => ifFound(readOutput(client, instance, query)),
      }),
    );
    await printLogs(sources, flags);
  },
});
