import { command } from '../../cli/command.js';
import { printLine } from '../../output/stdio.js';
import { ownerAndRoute } from './route-operands.js';

export const remove = command({
  name: 'remove',
  aliases: ['delete', 'rm'],
  usage: '[<remote>:][<instance>] <route>',
  short: 'Remove a route from an instance, or one of the server',
  example: `incus route remove api shop.example.com/api
    Stop sending these requests to "api"`,
  arity: [1, 2],
  async run({ cli, args }) {
    const { routes, instance, text } = await ownerAndRoute(cli, args);
    await routes.remove(instance, text);
    if (!cli.quiet) printLine(`Route ${text} removed from ${instance || 'the server'}`);
  },
});
