import { Search } from 'lucide-react';
import { type ComponentProps, type ReactNode, useId } from 'react';

export interface Labelled {
  readonly label: string;
  readonly hint?: ReactNode;
}

export interface Valued<T> {
  readonly value: T;
  readonly onChange: (value: T) => void;
}

type Rest<Tag extends 'input' | 'textarea' | 'select'> = Omit<ComponentProps<Tag>, 'value' | 'onChange' | 'children'>;

/** Names and keys are not prose. */
export const VERBATIM = { autoComplete: 'off', autoCapitalize: 'off', spellCheck: false } as const;

export function Field({ label, hint, children }: Labelled & { readonly children: (ids: object) => ReactNode }): ReactNode {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      {children({ id, 'aria-describedby': hint ? `${id}-hint` : undefined })}
      {hint && (
        <p id={`${id}-hint`} className="hint">
          {hint}
        </p>
      )}
    </div>
  );
}

export const TextField = ({ label, hint, onChange, ...rest }: Labelled & Valued<string> & Rest<'input'>): ReactNode => (
  <Field label={label} hint={hint}>
    {(ids) => <input {...VERBATIM} {...ids} {...rest} onChange={({ target }) => onChange(target.value)} />}
  </Field>
);

export const TextArea = ({ label, hint, onChange, ...rest }: Labelled & Valued<string> & Rest<'textarea'>): ReactNode => (
  <Field label={label} hint={hint}>
    {(ids) => <textarea rows={4} {...VERBATIM} {...ids} {...rest} onChange={({ target }) => onChange(target.value)} />}
  </Field>
);

/** A value that is its own label, or both. */
export type Option = string | { readonly value: string; readonly label: string; readonly isDisabled?: boolean };

const spelled = (option: Option): Exclude<Option, string> => (typeof option === 'string' ? { value: option, label: option } : option);

export function Select(props: Labelled & Valued<string> & { readonly options: readonly Option[] } & Rest<'select'>): ReactNode {
  const { label, hint, onChange, options, ...rest } = props;
  return (
    <Field label={label} hint={hint}>
      {(ids) => (
        <select {...ids} {...rest} onChange={({ target }) => onChange(target.value)}>
          {options.map(spelled).map((option) => (
            <option key={option.value} value={option.value} disabled={option.isDisabled}>
              {option.label}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

export function Checkbox({ label, hint, value, onChange, ...rest }: Labelled & Valued<boolean> & Rest<'input'>): ReactNode {
  const id = useId();
  return (
    <div className="checkbox">
      <input
        id={id}
        type="checkbox"
        aria-describedby={hint ? `${id}-hint` : undefined}
        {...rest}
        checked={value}
        onChange={({ target }) => onChange(target.checked)}
      />
      <div>
        <label htmlFor={id}>{label}</label>
        {hint && (
          <p id={`${id}-hint`} className="hint">
            {hint}
          </p>
        )}
      </div>
    </div>
  );
}

/** Any number of the options, in the order in which the user ticked them. */
export function Checkboxes({
  label,
  hint,
  options,
  value,
  onChange,
}: Labelled & Valued<readonly string[]> & { readonly options: readonly string[] }): ReactNode {
  return (
    <fieldset className="field">
      <legend>{label}</legend>
      <div className="checkboxes">
        {options.map((option) => (
          <Checkbox
            key={option}
            label={option}
            value={value.includes(option)}
            onChange={(isOn) => onChange(isOn ? [...value, option] : value.filter((other) => other !== option))}
          />
        ))}
      </div>
      {hint && <p className="hint">{hint}</p>}
    </fieldset>
  );
}

export const FileField = ({
  label,
  hint,
  onChange,
  ...rest
}: Labelled & Pick<Valued<File | undefined>, 'onChange'> & Rest<'input'>): ReactNode => (
  <Field label={label} hint={hint}>
    {(ids) => <input type="file" {...ids} {...rest} onChange={({ target }) => onChange(target.files?.[0])} />}
  </Field>
);

/** A few options side by side. The label is for screen readers. */
export function Segments({
  label,
  options,
  value,
  onChange,
}: Pick<Labelled, 'label'> & Valued<string> & { readonly options: readonly Option[] }): ReactNode {
  const name = useId();
  return (
    <div className="segments" role="radiogroup" aria-label={label}>
      {options.map(spelled).map((option) => (
        <label key={option.value}>
          <input
            type="radio"
            name={name}
            checked={option.value === value}
            disabled={option.isDisabled}
            onChange={() => onChange(option.value)}
          />
          <span>{option.label}</span>
        </label>
      ))}
    </div>
  );
}

export function SearchField({ label, value, onChange }: Pick<Labelled, 'label'> & Valued<string>): ReactNode {
  return (
    <div className="search">
      <Search aria-hidden />
      <input
        type="search"
        {...VERBATIM}
        aria-label={label}
        placeholder={label}
        value={value}
        onChange={({ target }) => onChange(target.value)}
        // Inside a form, Enter would submit it.
        onKeyDown={(event) => event.key === 'Enter' && event.preventDefault()}
      />
    </div>
  );
}
