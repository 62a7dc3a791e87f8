export const LIST_HELP = `List instances

Default column layout: ns46tS
Fast column layout: nsacPt

Filters narrow the list; an instance is shown when all of them match. A filter is one of:
  - the start of a name, or a regular expression for all of it ("web", ".*web.*01$")
  - <option>=<value> for an instance option. Its namespace may be abbreviated ("u.blah=abc" is
    "user.blah=abc"). The value may be a regular expression, or a list with commas. Case matters
  - <property>=<value>[,<value>...] with a property of the instance, such as:
      type          container or virtual-machine
      status        for example running
      architecture
      location      cluster member
      ipv4, ipv6    address or CIDR

The -c option takes letters and, separated by commas, custom columns. Letters:
  4 - IPv4 address
  6 - IPv6 address
  a - Architecture
  b - Storage pool
  c - Creation date
  d - Description
  D - Disk usage
  e - Project name
  E - Expiry: the deadline, and what happens then
  f - Base image fingerprint (short)
  F - Base image fingerprint (long)
  h - Health (see the healthcheck options)
  I - Whether the source of the image has an update (the server asks it)
  l - Last used date
  L - Location of the instance (e.g. its cluster member)
  m - Memory usage
  M - Memory usage (%)
  n - Name
  N - Number of processes
  p - PID of the instance's init process
  P - Profiles
  R - Remote
  s - State
  S - Number of snapshots
  t - Type (persistent or ephemeral)
  u - CPU usage (in seconds)
  U - Started date
  w - Why it last stopped or restarted

With "--format csv,raw", the columns D and m are in bytes.

A custom column is [config:|devices:]key[:name][:maxWidth]: an instance option, or <device>.<option> after
"devices:"; its heading (the key unless given); and a width to cut at (-1 is none, 0 that of the heading).`;
