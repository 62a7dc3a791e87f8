/** Where a process sees something different from Docker, and why. An entry that matches no difference fails the test. */
export interface KnownDifference {
  /** Names of lines of the probe. */
  readonly answers: readonly string[];
  /** Default: all. */
  readonly services?: readonly string[];
  readonly ours: RegExp;
  /** Some hosts agree with Docker. */
  readonly dependsOnHost?: true;
  readonly reason: string;
}

export const KNOWN_DIFFERENCES: readonly KnownDifference[] = [
  {
    answers: ['leads its session'],
    services: ['confined', 'init'],
    ours: /^yes$/,
    reason: 'Our init gives the command a session, where tini gives it a process group. Signals reach it alike',
  },
  {
    answers: ['variables'],
    ours: /^CREDENTIALS_DIRECTORY (EMPTY GIVEN )?HOME HOSTNAME (LIMITED )?PATH TERM container$/,
    reason: 'Every container has `container` and `CREDENTIALS_DIRECTORY`. The conversion of an image adds `TERM`',
  },
  {
    answers: ['HOME, TERM and GIVEN'],
    ours: /^(\/root xterm unset|\/ xterm unset|\/tmp xterm given)$/,
    reason: "After the conversion, that `TERM` cannot be told from an image's own",
  },
  {
    answers: ['stream 0'],
    services: ['init'],
    ours: /^terminal$/,
    reason: 'With `stdin_open` the input is the console, so that `incus console` can write to it',
  },
  {
    answers: ['writes /dev/stdout after su'],
    ours: /^yes$/,
    reason: 'On purpose: entry points change the user, and the program then opens its log',
  },
  {
    answers: ['mount /sys'],
    ours: /^r[ow]$/,
    reason: 'The user namespace protects /sys. A privileged container has none, and must not change the host',
  },
  {
    answers: ['sets a sysctl'],
    services: ['names'],
    ours: /^yes$/,
    reason: 'With NET_ADMIN a service may configure its own network namespace',
  },
  {
    answers: ['CapPrm', 'CapEff', 'CapBnd', 'Seccomp'],
    services: ['privileged'],
    ours: /^(000001fcf[cd]fcffff|2)$/,
    reason: 'A privileged container still cannot load modules, set the clock or leave its confinement',
  },
  {
    answers: ['blocks of /dev/shm'],
    services: ['init', 'names', 'plain', 'privileged', 'user'],
    ours: /^\d+$/,
    reason: "Without `shm_size`, only the memory limits it. Docker's 64 MiB are too few for PostgreSQL and browsers",
  },
  {
    answers: ['open files'],
    services: ['init', 'names', 'plain', 'privileged', 'user'],
    ours: /^\d+ \d+$/,
    dependsOnHost: true,
    reason: 'Both pass on the limit of their daemon',
  },
  {
    answers: ['mount /m/private', 'options of a tmpfs'],
    ours: /^(rw 0:0 1777|rw,nodev,relatime)$/,
    reason: 'Unless the file gives options, every user can write to a tmpfs and run programs from it, as s6 does in /run',
  },
  {
    answers: ['mount /run/secrets/rules', 'mount /m/site/bound/deep/memory/rules'],
    ours: /^ro 0:0 444 given$/,
    reason: "The Compose specification gives 0444 unless `mode` is set. Docker binds the host's file with its mode",
  },
  {
    answers: ['host name'],
    services: ['confined', 'plain', 'privileged', 'user'],
    ours: /^probe-/,
    reason: 'The default is the name of the instance, which stays the same through updates',
  },
  {
    answers: ['/etc/hosts has it'],
    services: ['confined'],
    ours: /^yes$/,
    reason: 'A service without a network can resolve its own name too',
  },
  {
    answers: ['resolver nameserver'],
    services: ['confined'],
    ours: /^$/,
    reason: "A service without a network is not told the host's DNS servers",
  },
  {
    answers: ['resolver search'],
    ours: /^(|incus|shop\.test search\.test)$/,
    reason: "It has `domainname`, and the network's domain instead of the host's",
  },
  {
    answers: ['resolver options'],
    ours: /^edns0( ndots:2)?$/,
    reason: "The host's options are not copied. The names of services resolve without `ndots:0`",
  },
];
