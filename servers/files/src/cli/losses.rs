//! Reports the objects with a part of which no server has a good copy.

use anyhow::Result;

use crate::client::Client;
use crate::metadata::Name;
use crate::{AdminRequest, Status};

/// Prints the part of a status that is about chunks without a copy.
pub(super) fn show_losses(status: &Status) -> Result<()> {
    if !status.awaited.is_empty() {
        say!(
            "The servers {:?} have not compared their files with the restored names, so the counts \
             are not final. Delete nothing yet. Start them (after `files restore --follow`, if they \
             have old names), or drain those that are lost.",
            status.awaited
        );
    } else if status.chunks.by_copies[0] > 0 {
        for name in &status.unreadable {
            say!("no good copy of a part of {} {:?}", name.bucket, name.key);
        }
        say!(
            "Chunks without a copy may also belong to the trash or to uploads, and keep a drain \
             from ending.\nIf no server with them returns: delete the objects that `files lost` \
             lists, abort the uploads, and run `files purge`."
        );
    }
    Ok(())
}

/// `files lost`: prints all objects that cannot be read, page by page.
pub(super) async fn lost(client: &Client) -> Result<()> {
    let mut next = Some(Name::default());
    let mut count = 0;
    while let Some(after) = next.take() {
        for name in client
            .order::<Vec<Name>>(&AdminRequest::Lost(after))
            .await?
        {
            say!("{} {:?}", name.bucket, name.key);
            next = Some(name);
            count += 1;
        }
    }
    eprintln!("Objects with a part of which no server has a good copy: {count}.");
    Ok(())
}
