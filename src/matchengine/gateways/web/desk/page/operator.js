// What an operator's key can do with markets, accounts and trades.

import { Actions } from "./actions.js";
import { byId, element, inWords, setOptions } from "./dom.js";
import { grouped, inCents, mean, profitOf, trimmed } from "./figures.js";
import { Dialog, REPEATING, UnknownOutcome, attempt } from "./forms.js";
import { Source } from "./freshness.js";
import { Intention } from "./intentions.js";
import { phaseInWords } from "./market.js";
import { PageButtons } from "./pages.js";
import { Poll } from "./poll.js";
import { ask, showSecret } from "./questions.js";
import { Table } from "./table.js";
import { FIRST_FLOW_ACCOUNT, Trades } from "./trades.js";

const ROWS = 10;
const ACCOUNTS_MS = 5000;
const FAILED = "Not done";
/** Enough to tell operators apart who share a browser. */
const STORED_OF_KEY = 8;

const MARKET = {
  Market: ({ symbol }) => [symbol, "leads"],
  Assets: ({ base, quote }) => `${base} / ${quote}`,
  Phase: phaseOf,
  Tick: ({ tick }) => tick,
  Lot: ({ lot }) => lot,
  "Last price": ({ lastPrice }) => grouped(lastPrice),
  Closes: ({ closesAt }) => (closesAt ? new Date(closesAt).toLocaleString() : ["–", "quiet"]),
};
const ACCOUNT = {
  Account: ({ account }) => account,
  Name: (row) => row.name || [purposeOf(row) || "–", "quiet"],
  State: ({ blocked }) => (blocked ? element("span", { className: "phase halted" }, "Blocked") : ["Active", "quiet"]),
  Keys: ({ keys }) => keys,
  Balances: ({ balances, futures }) => element("ul", {}, ...balances.map(balance), ...(futures ? inFutures(futures) : [])),
};

function phaseOf({ phase, auctionPrice, auctionQty }) {
  const name = element("span", { className: `phase ${phase}` }, phaseInWords(phase));
  if (!auctionPrice) return name;
  return element("span", {}, name, element("span", { className: "note" }, `${grouped(auctionQty)} at ${grouped(auctionPrice)}`));
}

/** What the venue itself uses an account for, or "". */
function purposeOf({ account, purpose }) {
  if (purpose) return inWords(purpose);
  return account >= FIRST_FLOW_ACCOUNT ? "Order flow" : "";
}

function offersFor(row) {
  const { name, keys, blocked, balances } = row;
  const ofFunds = ["Trades", "Fund", ...(balances.length ? ["Take back"] : [])];
  const isOfVenue = purposeOf(row) && !name && !keys;
  if (isOfVenue) return [...ofFunds, ...(blocked ? ["Unblock"] : [])];
  return [...ofFunds, "Rename", "New key", ...(keys ? ["Revoke key"] : []), blocked ? "Unblock" : "Block"];
}

/** Whose an account is, as the rest of a sentence; "" if it is nobody's. */
function ownership(row) {
  const keys = `${row.keys || "no"} ${row.keys > 1 ? "keys" : "key"}`;
  if (row.name) return `belongs to ${row.name}, and has ${keys}`;
  if (purposeOf(row)) return `is the venue's own (${purposeOf(row).toLowerCase()})`;
  return row.keys ? `has no name, but ${keys}` : "";
}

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
    const turnTo = (pages) => {
      this.pages = pages;
      accounts.soon();
    };
    this.pageButtons = new PageButtons({
      "previous-accounts": () => turnTo(this.pages.slice(0, -1)),
      "next-accounts": () => turnTo([...this.pages, this.next]),
    });
  }

  makeDialogs() {
    const sends = {
      asset: (values, tell) => this.say("asset", values, tell),
      instrument: (values, tell) => this.list(values, tell),
      redeem: (values, tell) => this.say("redeem", values, tell),
      deposit: (values, tell) => this.deposit(values, tell),
      withdraw: (values, tell) => this.moveFunds("withdraw", values, tell),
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
    for (const name of ["asset", "instrument", "redeem", "deposit", "withdraw", "key", "bust"]) {
      byId(`open-${name}`).onclick = () => this.dialogs[name].open();
    }
    for (const dialog of [this.dialogs.deposit, this.dialogs.withdraw]) {
      dialog.stepOf = () => {
        const { decimals } = this.assets.find(({ asset }) => asset === dialog.fields.asset.value);
        return (10 ** -decimals).toFixed(decimals);
      };
    }
    const { tradeId, about } = this.dialogs.bust.fields;
    tradeId.oninput = () => (about.value = "");
  }

  makeTables() {
    const { deposit, withdraw, key, block, revoke, name: rename } = this.dialogs;
    const atOnce = (path, values) => attempt((tell) => this.say(path, values, tell), FAILED);
    const start = (market) => attempt((tell) => this.startTrading(market, tell), FAILED);
    this.markets = new Table("markets", MARKET, {
      key: ({ symbol }) => symbol,
      name: ({ symbol }) => symbol,
      none: "No market yet. Add two assets, and list one.",
      offers: ({ phase }) => ({ halted: ["Resume"], continuous: ["Halt"] })[phase] ?? ["Start trading", "Halt"],
      actions: {
        Halt: ({ symbol }) => atOnce("phase", { symbol, phase: "halted" }),
        Resume: start,
        "Start trading": start,
      },
    });
    this.accounts = new Table("accounts", ACCOUNT, {
      key: ({ account }) => account,
      name: ({ account }) => `account ${account}`,
      none: "No account yet. Funds or a key make one.",
      offers: offersFor,
      actions: {
        Trades: ({ account }) => this.trades.showAccount(account),
        Rename: ({ account, name }) => rename.open({ account, name, about: `Account ${account}` }),
        "Revoke key": ({ account, name, apiKeys }) => {
          // The oldest key is first, and is the one that a new key replaces.
          if (!revoke.isSending) setOptions(revoke.fields.apiKey, apiKeys);
          revoke.open({ about: `Account ${account} ${name}`, apiKey: apiKeys[0] });
        },
        Fund: ({ account }) => deposit.open({ account }),
        "Take back": ({ account }) => withdraw.open({ account }),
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
    this.pageButtons.allow(this.pages.length > 1, nextAccount !== null);
    const { deposit, withdraw, instrument, redeem } = this.dialogs;
    const { base, quote } = instrument.fields;
    const { asset, currency } = redeem.fields;
    for (const select of [deposit.fields.asset, withdraw.fields.asset, base, quote, asset, currency]) {
      // None is chosen at first, so that none is taken by mistake.
      setOptions(select, ["", ...assets.map(({ asset }) => asset)]);
    }
  }

  /** The row of an account, if it has one. */
  async find(account) {
    const { accounts } = await this.signer.read("/operator/accounts", { fromAccount: account, limit: 1 });
    return accounts.find((row) => row.account === Number(account));
  }

  // --- changes -----------------------------------------------------------------------------

  async change(path, values, tell) {
    const sending = this.signer.change("POST", `/operator/${path}`, values, () => tell(REPEATING));
    // The record of actions has refusals too.
    const answer = await sending.finally(() => this.polls.forEach((poll) => poll.soon()));
    if (!answer) throw new UnknownOutcome("Send it again as it is: it takes effect once at most.");
    return answer;
  }

  async say(path, values, tell) {
    return sentence(await this.change(path, values, tell));
  }

  list({ closesAt, ...terms }, tell) {
    return this.say("instrument", closesAt ? { ...terms, closesAt: Date.parse(closesAt) } : terms, tell);
  }

  async startTrading({ symbol, auctionPrice, auctionQty }, tell) {
    if (auctionPrice) {
      const trade = `At present, ${grouped(auctionQty)} would trade at ${grouped(auctionPrice)}.`;
      await ask(`The orders that ${symbol} has collected are executed at one price. ${trade}`, "Start trading");
    }
    return this.say("phase", { symbol, phase: "continuous" }, tell);
  }

  async deposit(values, tell) {
    const { account, asset, amount } = values;
    if (!(await this.find(account))) {
      await ask(`Account ${account} has no name, key or funds. Deposit ${amount} ${asset} in it?`, "Deposit anyway");
    }
    return this.moveFunds("deposit", values, tell);
  }

  async moveFunds(path, values, tell) {
    const intention = this.intention(path, Number(values.account), values.asset, Number(values.amount));
    const nextNumber = async () => (await this.signer.read("/operator/accounts", { limit: 1 })).nextDeposit;
    try {
      return await intention.carryOut(nextNumber, (number) => this.say(path, { ...values, number }, tell));
    } catch (error) {
      // Another instruction has the number, so this one was never executed.
      if (error.message.startsWith("NUMBER_REUSED")) return this.moveFunds(path, values, tell);
      throw error;
    }
  }

  async makeKey(values, tell) {
    const { account, name } = values;
    const intention = this.intention("key", Number(account), name);
    const answer = await intention.carryOut(
      async () => {
        await this.askAboutOwner(account, name);
        return crypto.randomUUID();
      },
      (requestId) => this.change("key", { ...values, requestId }, tell),
    );
    showSecret(answer);
    return sentence(answer);
  }

  async askAboutOwner(account, name) {
    const row = await this.find(account);
    if (!row || !ownership(row)) return;
    const isOther = name && name.toLowerCase() !== row.name.toLowerCase();
    // The gateway refuses that, and names the owner.
    if (isOther && row.isNameStored) return;
    const holder = isOther ? `${name} would get` : "A new key gives";
    await ask(`Account ${account} ${ownership(row)}. ${holder} the use of all its funds.`, "Make the key anyway");
  }

  intention(...terms) {
    return new Intention(this.signer.key.slice(0, STORED_OF_KEY), ...terms);
  }
}

const sentence = ({ text }) => `${text[0].toUpperCase()}${text.slice(1)}.`;
