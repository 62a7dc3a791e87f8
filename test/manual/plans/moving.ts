import type { Plan } from '../plan.js';

const YES = 'echo yes';

export const MOVING_PLANS: Readonly<Record<string, Plan>> = {
  'docs/start/moving-from-lxd-and-incus.md': {
    setup: `stock_lxd; machine old new laptop lxd; on new minimal_server`,
    steps: [
      { at: 'lxd-to-incus   ', input: YES, after: 'incus list web -f csv -c s | has RUNNING' },
      { at: 'lxd-to-incus --back', input: YES, after: 'lxc list web -f csv -c s | has RUNNING' },
      { at: 'lxd-to-incus --commit', before: 'lxd-to-incus --yes', input: YES, after: 'incus stop --force web' },
      // Not earlier: all machines share their processes, and the takeover would take this container for one of its own.
      { at: 'incus remote add old', on: ['laptop'], before: 'on old stock_incus', words: { TOKEN: 'on old "serve_client laptop"' } },
      { at: 'incus remote add new', words: { TOKEN: 'on new "serve_client laptop"' } },
      { at: 'incus profile show', before: 'incus profile create old:small; incus profile create new:small; incus network create old:lan' },
      { at: 'incus publish old:web', before: 'incus delete --force new:web' },
      { at: 'lxc publish', on: ['lxd'], before: 'stock_lxd; lxc stop --force web' },
      { at: 'incus image import', on: ['new'], before: 'incus delete --force web; incus image delete web; cp $LAB/lxd/home/web.tar.gz .' },
    ],
  },
};
