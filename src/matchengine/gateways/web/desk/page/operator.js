// What an operator's key can do with markets, accounts and trades.

import { Actions } from "./actions.js";
import { byId, element, setOptions } from "./dom.js";
import { grouped, inCents, mean, profitOf, trimmed } from "./figures.js";
import { Dialog, REPEATING, UnknownOutcome, attempt } from "./forms.js";
import { Source } from "./freshness.js";
import { phaseInWords } from "./market.js";
import { Poll } from "./poll.js";
import { Table } from "./table.js";
import { Trades } from "./trades.js";

const ROWS = 10;
const ACCOUNTS_MS = 5000;
const FAILED = "Not done";

const MARKET = {
  Market: ({ symbol }) => [symbol, "leads"],
  Assets: ({ base, quote }) => `${base} / ${quote}`,
  Phase: ({ phase }) => element("span", { className: `phase ${phase}` }, phaseInWords(phase)),
  Tick: ({ tick }) => tick,
  Lot: ({ lot }) => lot,
  "Last price": ({ lastPrice }) => grouped(lastPrice),
  Closes: ({ closesAt }) => (closesAt ? new Date(closesAt).toLocaleString() : ["–", "quiet"]),
};
const ACCOUNT = {
  Account: ({ account }) => account,
  Name: ({ name }) => name || ["–", "quiet"],
  State: ({ blocked }) => (blocked ? element("span", { className: "phase halted" }, "Blocked") : ["Active", "quiet"]),
  Keys: ({ keys }) => keys,
  Balances: ({ balances, futures }) => element("ul", {}, ...balances.map(balance), ...(futures ? inFutures(futures) : [])),
};

function balance({ asset, free, locked }) {
  const more = Number(locked) ? ` + ${trimmed(locked)} locked` : "";
  return element("li", {}, trimmed(free), element("span", { className: "quiet" }, ` ${asset}${more}`));
}

function inFutures({ asset, balance, positions }) {
  const wallet = element("li", {}, inCents(balance), element("span", { className: "quiet" }, ` ${asset} in futures`));
  return [...(Number(balance) ? [wallet] : []), ...positions.map(position)];
}

function position({ symbol, quantity, entryPrice, profit }) {
  const [text, colour] = profitOf(profit);
  const size = `${quantity > 0 ? "Long" : "Short"} ${grouped(quantity.replace("-", ""))}`;
  const terms = element("span", { className: "quiet" }, ` ${symbol} at ${mean(entryPrice)}, `);
  return element("li", {}, size, terms, element("span", { className: colour }, text));
}

export class Operator {
  /** `listing` is the poll that brings the markets. */
  constructor(signer, listing) {
    this.signer = signer;
    /** The first account of each page up to the one that is shown. */
    this.pages = [0];
    this.makeDialogs();
    this.makeTables();
    const accounts = new Poll(() => this.readAccounts(), ACCOUNTS_MS, new Source("accounts-panel"));
    this.trades = new Trades(signer, this.dialogs.bust);
    this.polls = [listing, accounts, this.trades.poll, new Actions(signer).poll];
    for (const [id, turn] of [["next", () => this.pages.push(this.next)], ["previous", () => this.pages.pop()]]) {
      byId(`${id}-accounts`).onclick = () => {
        turn();
        byId("next-accounts").disabled = byId("previous-accounts").disabled = true;
        accounts.soon();
      };
    }
  }

  makeDialogs() {
    const sends = {
      asset: (values, tell) => this.say("asset", values, tell),
      instrument: (values, tell) => this.list(values, tell),
      redeem: (values, tell) => this.say("redeem", values, tell),
      deposit: (values, tell) => this.deposit(values, tell),
      key: (values, tell) => this.makeKey(values, tell),
      block: (values, tell) => this.say("block", { ...values, blocked: true }, tell),
      revoke: (values, tell) => this.say("revoke", values, tell),
      name: (values, tell) => this.say("name", values, tell),
      bust: (values, tell) => this.say("bust", values, tell),
    };
    this.dialogs = {};
    for (const [name, send] of Object.entries(sends)) {
      this.dialogs[name] = new Dialog(`new-${name}`, FAILED, send);
    }
    for (const name of ["asset", "instrument", "redeem", "deposit", "key", "bust"]) {
      byId(`open-${name}`).onclick = () => this.dialogs[name].open();
    }
    const { deposit } = this.dialogs;
    deposit.stepOf = () => {
      const { decimals } = this.assets.find(({ asset }) => asset === deposit.fields.asset.value);
      return (10 ** -decimals).toFixed(decimals);
    };
    const { tradeId, about } = this.dialogs.bust.fields;
    tradeId.oninput = () => (about.value = "");
    // The secret is shown once, and is not kept in the document.
    byId("secret").onclose = () => byId("secret-form").reset();
    byId("secret-close").onclick = () => byId("secret").close();
  }

  makeTables() {
    const { deposit, key, block, revoke, name: rename } = this.dialogs;
    const atOnce = (path, values) => attempt((tell) => this.say(path, values, tell), FAILED);
    this.markets = new Table("markets", MARKET, {
      key: ({ symbol }) => symbol,
      name: ({ symbol }) => symbol,
      none: "No market yet. Add two assets, and list one.",
      offers: ({ phase }) => [phase === "halted" ? "Resume" : "Halt"],
      actions: {
        Halt: ({ symbol }) => atOnce("phase", { symbol, phase: "halted" }),
        Resume: ({ symbol }) => atOnce("phase", { symbol, phase: "continuous" }),
      },
    });
    this.accounts = new Table("accounts", ACCOUNT, {
      key: ({ account }) => account,
      name: ({ account }) => `account ${account}`,
      none: "No account yet. Funds or a key make one.",
      offers: ({ blocked, keys }) => {
        return ["Trades", "Fund", "Rename", "New key", ...(keys ? ["Revoke key"] : []), blocked ? "Unblock" : "Block"];
      },
      actions: {
        Trades: ({ account }) => this.trades.showAccount(account),
        Rename: ({ account, name }) => rename.open({ account, name, about: `Account ${account}` }),
        "Revoke key": ({ account, name, apiKeys }) => {
          // The oldest key is first, and is the one that a new key replaces.
          if (!revoke.isSending) setOptions(revoke.fields.apiKey, apiKeys);
          revoke.open({ about: `Account ${account} ${name}`, apiKey: apiKeys[0] });
        },
        Fund: ({ account }) => deposit.open({ account }),
        "New key": ({ account, name }) => key.open({ account, name }),
        Block: ({ account, name }) => block.open({ account, about: `Account ${account} ${name}` }),
        Unblock: ({ account }) => atOnce("block", { account, blocked: false }),
      },
    });
  }

  /** Show the rows of `/markets`. */
  show(markets) {
    this.markets.show(markets);
    this.trades.offer(markets);
  }

  async readAccounts() {
    const fromAccount = this.pages.at(-1);
    const page = { fromAccount, limit: ROWS };
    const { accounts, nextAccount, assets } = await this.signer.read("/operator/accounts", page);
    if (fromAccount !== this.pages.at(-1)) return;
    this.accounts.show(accounts);
    this.assets = assets;
    this.next = nextAccount;
    byId("next-accounts").disabled = nextAccount === null;
    byId("previous-accounts").disabled = this.pages.length === 1;
    const { deposit, instrument, redeem } = this.dialogs;
    const { base, quote } = instrument.fields;
    for (const select of [deposit.fields.asset, base, quote, redeem.fields.asset, redeem.fields.currency]) {
      // None is chosen at first, so that none is taken by mistake.
      setOptions(select, ["", ...assets.map(({ asset }) => asset)]);
    }
  }

  // --- changes -----------------------------------------------------------------------------

  async change(path, values, tell) {
    const answer = await this.signer.change("POST", `/operator/${path}`, values, () => tell(REPEATING));
    for (const poll of this.polls) poll.soon();
    if (!answer) throw new UnknownOutcome("Send it again as it is: it takes effect once at most.");
    return answer;
  }

  async say(path, values, tell) {
    return sentence(await this.change(path, values, tell));
  }

  list({ closesAt, ...terms }, tell) {
    return this.say("instrument", closesAt ? { ...terms, closesAt: Date.parse(closesAt) } : terms, tell);
  }

  async deposit(values, tell) {
    this.number ??= (await this.signer.read("/operator/accounts", { limit: 1 })).nextDeposit;
    return sentence(await this.changeOnce("number", "deposit", values, tell));
  }

  async makeKey(values, tell) {
    this.requestId ??= crypto.randomUUID();
    const answer = await this.changeOnce("requestId", "key", values, tell);
    const { elements } = byId("secret-form");
    for (const name of ["apiKey", "secret"]) elements[name].value = answer[name];
    elements.about.value = `Account ${answer.account} ${answer.name}`;
    byId("secret").showModal();
    return sentence(answer);
  }

  /** A change with the parameter `name` that makes it take effect once.  This is kept until there is an answer. */
  async changeOnce(name, path, values, tell) {
    try {
      const answer = await this.change(path, { ...values, [name]: this[name] }, tell);
      this[name] = null;
      return answer;
    } catch (error) {
      if (error.status < 500) this[name] = null;
      throw error;
    }
  }
}

const sentence = ({ text }) => `${text[0].toUpperCase()}${text.slice(1)}.`;
