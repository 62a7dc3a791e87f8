/** The headings of `incus --help`, each with its commands. `help-topics.test.ts` fails for a command that has none. */
export const HELP_TOPICS: Readonly<Record<string, readonly string[]>> = {
  'Create and delete instances': ['launch', 'create', 'run', 'copy', 'fork', 'move', 'rename', 'rebuild', 'extend', 'delete'],
  'Run and inspect instances': ['list', 'info', 'top', 'logs', 'start', 'stop', 'restart', 'pause', 'resume', 'wait'],
  'Work inside instances': ['exec', 'command', 'console', 'file', 'port-forward'],
  'Apps and configuration': ['stack', 'apply', 'config', 'profile', 'image', 'publish'],
  'Networks and storage': ['route', 'network', 'egress', 'storage'],
  'Backups and failover': ['protection', 'backup', 'snapshot', 'replication', 'export', 'import'],
  'Servers and people': ['admin', 'cluster', 'project', 'auth', 'audit', 'notification'],
  'This client': ['remote', 'webui', 'version', 'help'],
};
