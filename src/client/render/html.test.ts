import { expect, it } from 'vitest';
import { html, renderMarkup } from './html.ts';

it('an HTML template escapes every value, including an object that looks like an element', () => {
  const evil = { tag: 'p', toString: '<b>' };
  expect(renderMarkup(html`<i title=${'"'}>${[evil, '<u>', 7, null]}</i>`)).toBe(
    '<i title="&quot;">{&quot;tag&quot;:&quot;p&quot;,&quot;toString&quot;:&quot;&lt;b>&quot;}&lt;u>7</i>',
  );
  expect(renderMarkup(html`${evil}`)).toContain('&lt;b>');
});

it('nested HTML templates remain markup', () => {
  const parts = ['a', 'b'].map((text) => html`<li>${text}</li>`);
  expect(renderMarkup(html`<ul>${parts}</ul>`)).toBe('<ul><li>a</li><li>b</li></ul>');
});
