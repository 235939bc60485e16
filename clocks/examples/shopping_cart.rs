//! Two replicas of a shopping cart take writes during a partition, and neither write is lost.
//!
//! If the later timestamp won, one of the writes would vanish. Dotted version vectors show that the
//! writes are concurrent, and keep both as *siblings* until a client has merged them.

use std::collections::BTreeSet;
use std::error::Error;

use clocks::Causality;
use clocks::version::Siblings;

type Cart = BTreeSet<&'static str>;

struct Replica {
    /// A replica that loses its storage must return with a new id.
    id: u8,
    /// Has room for two replicas and four concurrent values.
    carts: Siblings<u8, Cart, 2, 4>,
}

impl Replica {
    fn new(id: u8) -> Self {
        Self {
            id,
            carts: Siblings::new(),
        }
    }

    /// A client reads the cart, adds an item and writes the cart back.
    fn add(&mut self, item: &'static str) -> Result<(), Box<dyn Error>> {
        // A read returns all siblings, and a context that says which writes they include.
        let context = self.carts.context().clone();
        // A union is right only because items are never removed. Removals need tombstones.
        let mut cart: Cart = self.carts.values().flatten().copied().collect();
        cart.insert(item);

        // The write replaces exactly the values that the client has read.
        self.carts.event(&context, self.id, cart)?;
        Ok(())
    }

    fn show(&self, moment: &str) {
        let carts: Vec<_> = self.carts.values().collect();
        println!("{moment}, replica {} has {carts:?}", self.id);
    }
}

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    let mut east = Replica::new(1);
    let mut west = Replica::new(2);
    east.add("milk")?;
    west.carts.sync(&east.carts)?;

    east.add("bread")?;
    west.add("tea")?;
    east.show("during the partition");
    west.show("during the partition");
    assert_eq!(east.carts.causality(&west.carts), Causality::Concurrent);

    east.carts.sync(&west.carts)?;
    east.show("after the partition");
    assert_eq!(east.carts.values().len(), 2);

    east.add("jam")?;
    west.carts.sync(&east.carts)?;
    west.show("after the next write");
    assert!(
        west.carts
            .values()
            .eq([&Cart::from(["bread", "jam", "milk", "tea"])])
    );
    Ok(())
}
