import { type Stack, STACKS_EXTENSION } from '@incus/api/server/stack.js';
import { command } from '../../cli/command.js';
import { boolFlag, formatFlag } from '../../cli/flags.js';
import { requireProject } from '../../cli/known-project.js';
import { checkListFormat, printListing, yamlOf } from '../../output/render.js';
import { printErrorLine, printRaw } from '../../output/stdio.js';
import { namedStack, STACK_USAGE } from './named-stack.js';
import { warnOfProxyOff } from '../apply/route-report.js';

const ONLY_COMPOSE = 'Only Compose stacks are listed. Manage a stack from plain YAML with "incus apply -f FILE".';

function rowOf({ name, status, services }: Stack): string[] {
  const working = services.filter((one) => ['Running', 'Ready', 'Completed'].includes(one.status) && one.health !== 'unhealthy');
  return [
    name,
    status.toUpperCase(),
    `${working.length}/${services.length}`,
    services.flatMap(({ urls = [], ports }) => [...urls, ...ports]).join('\n'),
  ];
}

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List stacks',
  long: `List stacks\n\n${ONLY_COMPOSE}`,
  arity: [0, 1],
  flags: { 'all-projects': boolFlag('List the stacks of all projects'), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const allProjects = flags['all-projects'];
    if (cli.flags.project !== '' && allProjects) throw new Error("Can't specify --project with --all-projects");
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error('The only argument is a remote, which ends with a colon');
    await client.requireExtension(STACKS_EXTENSION);
    const query = { recursion: 1, 'all-projects': allProjects ? 'true' : undefined };
    const { value: raw } = await client.get<Stack[]>('/1.0/x-stacks', { query });
    if (raw.length === 0 && !allProjects) await requireProject(client);
    const header = [...(allProjects ? ['PROJECT'] : []), 'NAME', 'STATUS', 'SERVICES', 'PORTS'];
    printListing(flags.format, {
      header,
      rows: raw.map((one) => [...(allProjects ? [one.project] : []), ...rowOf(one)]),
      raw,
      type: '[]Stack',
    });
    for (const { instance, problem } of flags.format === 'table' && !cli.quiet ? raw.flatMap(({ services }) => services) : [])
      if (problem !== undefined) printErrorLine(`Warning: ${instance}: ${problem}`);
    if (raw.some((one) => one.proxy_off) && flags.format === 'table' && !cli.quiet) warnOfProxyOff();
    if (raw.length === 0 && flags.format === 'table' && !cli.quiet) printErrorLine(`Note: ${ONLY_COMPOSE}`);
  },
});

export const show = command({
  name: 'show',
  usage: STACK_USAGE,
  short: 'Show the services, volumes and networks of a stack',
  arity: [1, 1],
  async run({ cli, args }) {
    printRaw(yamlOf(await (await namedStack(cli, args[0])).read(), 'Stack'));
  },
});
