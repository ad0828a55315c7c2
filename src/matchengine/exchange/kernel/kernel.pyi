from matchengine.exchange.books import Books

Kernel: type[Books]
