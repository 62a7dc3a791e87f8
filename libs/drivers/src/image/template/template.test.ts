import { describe, expect, test } from '@jest/globals';
import { renderTemplate } from './template.js';
import { Float, mapOf, textOf, type Value } from './template-value.js';

const CONFIG: Readonly<Record<string, string>> = { 'user.a': '1', 'user.b': '2', 'cloud-init.user-data': '#cloud-config\n' };
const VARIABLES: Readonly<Record<string, Value>> = {
  trigger: 'create',
  path: '/etc/hosts',
  instance: mapOf({ name: 'c1', type: 'container', privileged: 'false' }),
  config: mapOf(CONFIG),
  devices: mapOf({ eth0: mapOf({ type: 'nic' }), root: mapOf({ type: 'disk' }) }),
  properties: mapOf({ default: 'nothing' }),
  list: ['b', 'a', 'c'],
  three: 3,
  half: new Float(0.5),
  config_get: (key, fallback) => {
    const value = CONFIG[textOf(key)];
    return value === undefined ? fallback : value.replace(/[\r\n]+$/, '');
  },
};
const render = (template: string): string => renderTemplate(template, VARIABLES);

describe('what images use', () => {
  test('the template of the integration tests', () => {
    const template =
      'name: {{ instance.name }}\nprivileged: {{ instance.privileged }}\ntrigger: {{ trigger }}\npath: {{ path }}\nuser.foo: {{ config_get("user.foo", "_unset_") }}\n';
    expect(render(template)).toBe('name: c1\nprivileged: false\ntrigger: create\npath: /etc/hosts\nuser.foo: _unset_\n');
  });

  test('cloud-init seeds', () => {
    expect(render('{{ config_get("cloud-init.user-data", properties.default) }}')).toBe('#cloud-config');
    expect(render('{{ config_get("cloud-init.vendor-data", properties.default) }}')).toBe('nothing');
    const network = `{% if config_get("user.network-config", "") == "" %}version: 1
name: {% if instance.type == "virtual-machine" %}enp5s0{% else %}eth0{% endif %}
{% else %}{{ config_get("user.network-config", "") }}{% endif %}`;
    expect(render(network)).toBe('version: 1\nname: eth0\n');
  });

  test('values are not made safe for HTML', () => {
    expect(renderTemplate('{{ x }}', { x: '<&">' })).toBe('<&">');
  });
});

describe('expressions', () => {
  test.each([
    ['{{ missing }}{{ missing.deeper }}{{ instance.missing }}', ''],
    ['{{ config["user.a"] }}{{ list.0 }}{{ list[1] }}{{ list.7 }}', '1ba'],
    ['{{ 1 + 2 * 3 }} {{ (1 + 2) * 3 }} {{ 7 / 2 }} {{ 7 % 4 }} {{ 2 ^ 3 }} {{ 7.0 / 2 }}', '7 9 3 3 8.000000 3.500000'],
    ['{{ "a" + 1 }} {{ -three }} {{ half }}', 'a1 -3 0.500000'],
    ['{{ true }} {{ !true }} {{ not false }}', 'True False True'],
    ['{{ 1 == 1 }} {{ "1" == 1 }} {{ three != 2 }} {{ three <> 3 }} {{ 2 < 10 }} {{ half >= 0.5 }}', 'True False True False True True'],
    ['{{ "a" in list }} {{ "user.a" in config }} {{ "x" in "text" }}', 'True True True'],
    ['{{ "quote \\" and \\\\" }} {{ \'single\' }}', 'quote " and \\ single'],
    ['{{ instance }}', '<map[string]string Value>'],
    // Both bind alike and to the right.
    ['{{ false && true || true }}', 'False'],
    // Only the first operand is negated.
    ['{{ not true == false }}', 'True'],
  ])('%s', (template, expected) => {
    expect(render(template)).toBe(expected);
  });
});

describe('filters', () => {
  test.each([
    ['{{ instance.name|upper }}{{ missing|default:"none" }}{{ ""|default:path|length }}', 'C1none10'],
    ['{{ list|join:", " }} {{ "a,b"|split:","|last }} {{ list|first }}', 'b, a, c b b'],
    ['{{ "hello world"|title }} {{ "hello"|capfirst }} {{ "a b a"|cut:"a " }}', 'Hello World Hello b a'],
    ['{{ true|yesno:"on,off" }} {{ missing|yesno }} {{ "12"|integer + 1 }} {{ "abcdef"|slice:"1:3" }}', 'on maybe 13 bc'],
    ['[{{ "a"|ljust:3 }}|{{ "a"|rjust:3 }}|{{ "a"|center:4 }}]', '[a  |  a|  a ]'],
    ['{{ "<b>"|escape }} {{ "a b/c"|urlencode }} {{ "one two three"|truncatewords:2 }}', '&lt;b&gt; a+b%2Fc one two ...'],
  ])('%s', (template, expected) => {
    expect(render(template)).toBe(expected);
  });
});

describe('tags', () => {
  test.each([
    ['{% if three > 5 %}a{% elif three == 3 %}b{% else %}c{% endif %}', 'b'],
    ['{% for key, device in devices %}{{ forloop.Counter }}:{{ key }}={{ device.type }};{% endfor %}', '1:eth0=nic;2:root=disk;'],
    ['{% for one in list reversed sorted %}{{ one }}{% if !forloop.Last %},{% endif %}{% endfor %}', 'c,b,a'],
    ['{% for one in "abc" reversed %}{{ one }}{{ forloop.Counter }}{% endfor %}', 'c3b2a1'],
    ['{% for one in missing %}x{% empty %}nothing{% endfor %}', 'nothing'],
    ['{% set x = 1 %}{% if true %}{% set x = 2 %}{% endif %}{{ x }}', '2'],
    ['{% for one in list %}{% set seen = one %}{% endfor %}[{{ seen }}]', '[]'],
    ['{% with a=1 b="x" %}{{ a }}{{ b }}{% endwith %}{% with three as t %}{{ t }}{% endwith %}[{{ a }}]', '1x3[]'],
    ['{% ifequal three 3 %}y{% else %}n{% endifequal %}{% ifnotequal trigger "start" %}y{% endifnotequal %}', 'yy'],
    ['{% firstof missing "" path %}', '/etc/hosts'],
    ['{% comment %}{{ not.read|at:all }}{% endcomment %}after', 'after'],
    ['{# note #}{% verbatim %}{{ raw }}{% endverbatim %}', '{{ raw }}'],
    ['{% filter upper|cut:"B" %}abc{% endfilter %}', 'AC'],
    ['{% autoescape on %}{{ "<" }}{% endautoescape %}{{ "<" }}', '&lt;<'],
    ['{% spaceless %}<a> <b>  x </b></a>{% endspaceless %}', '<a><b>  x </b></a>'],
    ['{% templatetag openblock %}', '{%'],
    ['a \n{%- if true -%}\n b \n{%- endif -%}\n c', 'abc'],
  ])('%s', (template, expected) => {
    expect(render(template)).toBe(expected);
  });
});

describe('refused with a reason', () => {
  test.each([
    ['{{ name', 'Unexpected EOF'],
    ['{% if true %}', 'Unexpected EOF, expected tag elif or else or endif.'],
    ['line\n{% nonsense %}', "line 2: Tag 'nonsense' not found"],
    ['{% include "/etc/shadow" %}', "Tag 'include' not found"],
    ['{{ a|nonsense }}', "Filter 'nonsense' does not exist."],
    ['{{ instance.name.deeper }}', "can't access a field by name on type string"],
    ['{{ path() }}', 'is not a function'],
    ['{{ 1 / 0 }}', 'division by zero'],
    ['{{ a b }}', "'}}' expected"],
    ['{{ "open }}', 'string not closed'],
    ['{{ a\n}}', 'Newline not allowed'],
    ['{{ § }}', 'Unexpected character'],
    ['{% endif %}', "Tag 'endif' not found"],
  ])('%s', (template, reason) => {
    expect(() => render(template)).toThrow(reason);
  });
});

describe('hostile templates', () => {
  test('reach no prototypes', () => {
    for (const name of ['constructor', '__proto__', 'toString', 'hasOwnProperty']) {
      expect(render(`[{{ ${name} }}{{ instance.${name} }}{{ config["${name}"] }}]`)).toBe('[]');
    }
    expect(() => render('{{ instance.constructor("x") }}')).toThrow('is not a function');
  });

  test('end', () => {
    const loops = 'for a in "0123456789"';
    const nested = `{% ${loops} %}`.repeat(8) + '{% endfor %}'.repeat(8);
    expect(() => render(nested)).toThrow('it takes too long');
    expect(() => render(`{% ${loops} %}{% ${loops} %}{% ${loops} %}{% ${loops} %}${'x'.repeat(1000)}${'{% endfor %}'.repeat(4)}`)).toThrow(
      'too large',
    );
    const digits = '"0123456789012345678901234567890123456789"';
    expect(() => render(`{% set x = "xx" %}{% for a in ${digits} %}{% set x = x + x %}{% endfor %}`)).toThrow('too large');
    expect(() => render(`{% set x = "xx" %}{% for a in ${digits} %}{% set x = x|make_list|join:x %}{% endfor %}`)).toThrow('too large');
    expect(() => render('{{ ' + '('.repeat(10_000) + '1' + ')'.repeat(10_000) + ' }}')).toThrow('nested too deeply');
    expect(() => render('{% if true %}'.repeat(10_000))).toThrow('nested too deeply');
    expect(() => render(`{{ ${'1 == '.repeat(10_000)} 1 }}`)).toThrow('nested too deeply');
  });

  test('are read in linear time', () => {
    const before = process.cpuUsage();
    expect(render(`${' '.repeat(200_000)}{{- "x" }}`)).toBe('x');
    expect(() => render('{'.repeat(200_000))).toThrow();
    expect(process.cpuUsage(before).user / 1000).toBeLessThan(2000);
  });
});
