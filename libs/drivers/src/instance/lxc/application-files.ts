import { join } from 'node:path';

/** Where an application container sees its first process. */
export const INIT_PATH = '/dev/.init';

/** The files that an application container has on the host while it runs. */
export interface ApplicationFiles {
  /** The directory of those that are mounted into it. */
  readonly shown: string;
  readonly init: string;
  /** The command and its environment, for `init`. */
  readonly order: string;
  readonly hosts: string;
  readonly hostname: string;
  readonly resolvConf: string;
  /** The directory of those that only the host reads. */
  readonly run: string;
  readonly haltSignal: string;
  readonly hostsTemplate: string;
  /** The process of the DHCP client. */
  readonly dhcpRecord: string;
  /** Its arguments, as JSON, to start it again. */
  readonly dhcpArguments: string;
  readonly dhcpLog: string;
}

export function applicationFilesOf(paths: Readonly<Record<'devicesDir' | 'runDir' | 'logDir', string>>, key: string): ApplicationFiles {
  const [shown, run] = [join(paths.devicesDir, key), join(paths.runDir, key)];
  const file = (name: string): string => join(shown, `application.${name}`);
  return {
    ...{ shown, init: file('init'), order: file('order'), hosts: file('hosts'), hostname: file('hostname'), resolvConf: file('resolv') },
    ...{ run, haltSignal: join(run, 'halt-signal'), dhcpRecord: join(run, 'dhcp'), dhcpLog: join(paths.logDir, key, 'dhcp.log') },
    hostsTemplate: join(run, 'hosts.template'),
    dhcpArguments: join(run, 'dhcp.json'),
  };
}
