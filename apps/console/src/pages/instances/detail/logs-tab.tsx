import { useQuery } from '@tanstack/react-query';
import { Download, RotateCw, ScrollText } from 'lucide-react';
import { type ReactNode, useDeferredValue, useLayoutEffect, useMemo, useRef, useState } from 'react';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { download } from '../../../api/client.js';
import { useSearchParameter } from '../../../api/location.js';
import { queryClient, useApi } from '../../../api/queries.js';
import { useAction } from '../../../api/requests.js';
import { countOf } from '../../../text/format.js';
import { matcherOf } from '../../../text/search.js';
import { Button } from '../../../ui/button.js';
import { Checkbox, SearchField, Segments } from '../../../ui/fields.js';
import { Empty, Loaded, Notice, Problem } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { instanceUrl } from '../power.js';
import { CommandsCard } from './commands-card.js';
import { CONSOLE, type LogEnd, logUrl, OUTPUT, readLog } from './instance-logs.js';
import type { TabProps } from './tab.js';

const FOLLOW_MS = 2000;

export function LogsTab({ instance, may }: TabProps): ReactNode {
  const hasCommands = instance.type === 'container';
  return (
    <>
      {hasCommands && may('instance', 'can_exec') && <CommandsCard instance={instance} />}
      <LogsCard instance={instance} may={may} />
    </>
  );
}

function LogsCard({ instance, may }: TabProps): ReactNode {
  const files = useApi<string[]>(instanceUrl(instance, '/logs'));
  const fileNames = (files.data ?? []).map((url) => decodeURIComponent(url.split('?')[0]?.split('/').at(-1) ?? ''));
  const ofGuest = isApplication(instance.config) ? [OUTPUT, CONSOLE] : [CONSOLE];
  const names = [...(may('instance', 'can_access_console') ? ofGuest : []), ...fileNames];
  const [chosen, choose] = useSearchParameter('log');
  const name = names.find((other) => other === chosen) ?? names[0];
  const [query, setQuery] = useState('');
  const [follows, setFollows] = useState<boolean>();
  // Each read of a file is an event of the server, so files are followed on request only.
  const isFollowed = follows ?? name === OUTPUT;
  const log = useQuery({
    queryKey: ['log', instanceUrl(instance), name],
    queryFn: ({ queryKey, signal }): Promise<LogEnd> => readLog(instance, name ?? '', queryClient.getQueryData<LogEnd>(queryKey), signal),
    enabled: name !== undefined,
    gcTime: 0,
    refetchInterval: isFollowed && FOLLOW_MS,
    refetchOnWindowFocus: false,
  });
  const save = useAction((shown: string) =>
    download(logUrl(instance, shown), `${instance.name}-${shown === CONSOLE ? 'console.log' : shown}`),
  );
  if (name === undefined)
    return (
      <Card title="Logs" isFlush>
        <Loaded query={files}>{() => <Empty icon={ScrollText} title="No logs yet" />}</Loaded>
      </Card>
    );
  return (
    <Card title="Logs" actions={<Segments label="Log" options={names} value={name} onChange={choose} />} isFlush>
      <div className="card-head">
        <SearchField label="Search this log" value={query} onChange={setQuery} />
        <div className="row">
          <Checkbox label="Follow" value={isFollowed} onChange={setFollows} />
          <Button
            isSmall
            icon={RotateCw}
            aria-label="Read again"
            isBusy={log.isFetching && !isFollowed}
            onClick={() => void log.refetch()}
          />
          {name !== OUTPUT && <Button isSmall icon={Download} aria-label="Download" onClick={() => save.run(name)} />}
        </div>
      </div>
      <Problem error={save.error ?? files.error} />
      <Loaded query={log}>
        {({ text, isCut }) => (
          <>
            {isCut && (
              <Notice>This is the last MiB, and the search covers only that.{name !== OUTPUT && ' Download the log for the rest.'}</Notice>
            )}
            {text === '' ? <Empty icon={ScrollText} title="This log is empty" /> : <Log key={name} name={name} text={text} query={query} />}
          </>
        )}
      </Loaded>
    </Card>
  );
}

/** Stays at its end, where the newest lines are, until the user scrolls up. */
function Log({ name, text, query: typed }: { readonly name: string; readonly text: string; readonly query: string }): ReactNode {
  const element = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);
  const query = useDeferredValue(typed.trim());
  const found = useMemo(() => {
    const matches = matcherOf(query);
    return query === '' ? undefined : text.split('\n').filter((line) => matches(line.toLowerCase()));
  }, [text, query]);
  const shown = found?.join('\n') ?? text;
  useLayoutEffect(() => {
    if (isAtEnd.current) element.current?.scrollTo({ top: element.current.scrollHeight });
  }, [shown]);
  if (found?.length === 0) return <Empty icon={ScrollText} title="No line matches" />;
  return (
    <>
      {found && (
        <p className="log-count muted" role="status">
          {countOf(found.length, 'matching line')}
        </p>
      )}
      <pre
        ref={element}
        className="log followed"
        tabIndex={0}
        role="group"
        aria-label={name}
        onScroll={({ currentTarget: { scrollHeight, scrollTop, clientHeight } }) =>
          (isAtEnd.current = scrollHeight - scrollTop - clientHeight < 8)
        }
      >
        {shown}
      </pre>
    </>
  );
}
