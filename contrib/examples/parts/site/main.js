// The API has the page's origin, so it needs no CORS and no address for each environment.
const form = document.querySelector('form');

async function showOrders() {
  const orders = await (await fetch('/api/orders')).json();
  const rows = orders.map(({ item, shipped }) => {
    const row = document.createElement('li');
    row.textContent = `${item}: ${shipped ? 'shipped' : 'waiting'}`;
    return row;
  });
  document.querySelector('ul').replaceChildren(...rows);
}

form.addEventListener('submit', async (event) => {
  event.preventDefault();
  const body = JSON.stringify(Object.fromEntries(new FormData(form)));
  const { ok } = await fetch('/api/orders', { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  if (ok) form.reset();
  await showOrders();
});

showOrders();
setInterval(showOrders, 2000);
