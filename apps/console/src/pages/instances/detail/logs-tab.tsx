import { useQuery } from '@tanstack/react-query';
import { Download, RotateCw, ScrollText } from 'lucide-react';
import { type ReactNode, useEffect, useMemo, useRef } from 'react';
import { path } from '@incus/client/calls.js';
import { client, download } from '../../../api/client.js';
import { useSearchParameter } from '../../../api/location.js';
import { useApi } from '../../../api/queries.js';
import { useAction } from '../../../api/requests.js';
import { Button } from '../../../ui/button.js';
import { Segments } from '../../../ui/fields.js';
import { Empty, Loaded, Notice, Problem } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { instanceUrl } from '../power.js';
import { plainText, readStart } from './read-text.js';
import type { TabProps } from './tab.js';

const CONSOLE = 'console';

export function LogsTab({ instance, may }: TabProps): ReactNode {
  const files = useApi<string[]>(instanceUrl(instance, '/logs'));
  const fileNames = (files.data ?? []).map((url) => decodeURIComponent(url.split('?')[0]?.split('/').at(-1) ?? ''));
  const names = [...(may('instance', 'can_access_console') ? [CONSOLE] : []), ...fileNames];
  const [chosen, choose] = useSearchParameter('log');
  const name = names.find((other) => other === chosen) ?? names[0];
  const url = instanceUrl(instance, name === CONSOLE ? '/console' : path`/logs/${name ?? ''}`);
  // Each read is an event of the server, so the log is read on request only.
  const log = useQuery({
    queryKey: ['log', url],
    queryFn: async ({ signal }) => readStart(await client.send('GET', url, { signal })),
    enabled: name !== undefined,
    gcTime: 0,
    refetchOnWindowFocus: false,
  });
  const save = useAction(() => download(url, `${instance.name}-${name === CONSOLE ? 'console.log' : name}`));
  const actions = name !== undefined && (
    <>
      <Segments label="Log" options={names} value={name} onChange={choose} />
      <Button isSmall icon={RotateCw} aria-label="Read again" isBusy={log.isFetching} onClick={() => void log.refetch()} />
      <Button isSmall icon={Download} aria-label="Download" onClick={() => save.run()} />
    </>
  );
  return (
    <Card title="Logs" actions={actions} isFlush>
      <Problem error={save.error ?? files.error} />
      {name === undefined ? (
        <Empty icon={ScrollText} title="No logs yet" />
      ) : (
        <Loaded query={log}>
          {({ bytes, isCut }) => (
            <>
              {isCut && <Notice>This is the first MiB. Download the log for the rest.</Notice>}
              {bytes.length === 0 ? <Empty icon={ScrollText} title="This log is empty" /> : <Log name={name} bytes={bytes} />}
            </>
          )}
        </Loaded>
      )}
    </Card>
  );
}

/** Starts at its end, where the newest lines are. */
function Log({ name, bytes }: { readonly name: string; readonly bytes: Uint8Array }): ReactNode {
  const element = useRef<HTMLPreElement>(null);
  const text = useMemo(() => plainText(bytes), [bytes]);
  useEffect(() => {
    element.current?.scrollTo(0, element.current.scrollHeight);
  }, [text]);
  return (
    <pre ref={element} className="log" tabIndex={0} role="group" aria-label={name}>
      {text}
    </pre>
  );
}
