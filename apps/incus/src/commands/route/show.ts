import { command } from '../../cli/command.js';
import { yamlOf } from '../../output/render.js';
import { print } from '../../output/stdio.js';
import { namedRoute } from './route-operands.js';

export const show = command({
  name: 'show',
  usage: '[<remote>:]<route>',
  short: 'Show the backends and checks of a route',
  example: `incus route show shop.example.com
    Show whether proxy, DNS, certificate and backends are in order, and what a request gets`,
  arity: [1, 1],
  async run({ cli, args }) {
    const { route } = await namedRoute(cli, args[0]!);
    print(yamlOf(route, 'Route'));
  },
});
